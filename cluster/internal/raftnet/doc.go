// Package raftnet runs hashicorp/raft's transport over the cluster port, and works around the library's faults in
// elections, replication and snapshot installation. cluster/workarounds.md lists each fault with its test.
//
// Raft's main goroutine alone changes term and state. The transport only reads them, and otherwise acts by passing
// an RPC to that goroutine. The wire format is the library's, so each rule also holds in a rolling upgrade.
//
// The tables list each kind of RPC, the file that handles it, and the rules that the file adds.
//
// # Incoming RPCs
//
//	all              committed.go   refused if the sender's log contradicts this node's committed entries
//	heartbeat        heartbeat.go   acknowledged at once if it is of the current term; Raft gets a copy
//	AppendEntries    append.go      commits nothing beyond the request's last entry; entries that a snapshot covers are
//	                                  dropped
//	InstallSnapshot  snapshot.go    aborted if the sender stalls; skipped if the log covers it; never concurrent with a
//	                                  local snapshot; restarts the node if it replaces a diverged log
//	RequestPreVote   election.go    accepted only from the process that responds at the candidate's address; a receiver
//	                                  with a longer log than the candidate's campaigns early
//	                 failover.go    once the leader's process is gone, granted without the usual timeout to a candidate
//	                                  with a longer log, or with an equal log and a lower ID
//	vote, pre-vote   election.go    judged by the candidate's log alone once the leader is silent
//
// # Outgoing RPCs
//
//	all              transport.go   reach only the named server; retried on a stale connection
//	                 admission.go   a leader sends none to a process that may have forgotten a later leader
//	AppendEntries    replication.go sent only while this node leads; commits nothing beyond the request's last entry; a
//	                                  failure is reported to Raft only when the follower is back; this node adopts a
//	                                  later term that the response reports
//	                 discard.go     after an election that may follow a restore, omits the requests that this node
//	                                  appended earlier and failed to commit
//	                 pacing.go      the bytes in flight adapt to the link's speed; a request's deadline grows with its
//	                                  size
//	                 nonvoter.go    carries only committed entries to a nonvoter or a removed node
//	                 stream.go      sent while the leader still writes the entry to its disk, under the rules above
//	                 window.go      several are in flight if a round trip takes longer than a write to disk
//	InstallSnapshot  snapshot.go    started only while this node leads
//	vote, pre-vote   election.go    carries an ID that the process generates at each start; a leader that has just
//	                                  stepped down lets other nodes campaign first
//	                 timer.go       gives the election more time on a slow disk, and after each failed election
//	                 trust.go       the vote of a node that may have been restored counts only in a term that was chosen
//	                                  at random
//	RequestPreVote   failover.go    sent as soon as the leader's process is found to be gone
//	TimeoutNow       handover.go    sent when the target has the whole log; Raft's own leadership transfer is never used
package raftnet
