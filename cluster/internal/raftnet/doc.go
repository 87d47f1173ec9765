// Package raftnet runs hashicorp/raft's transport over the cluster port, and contains the library's faults in
// elections, replication and snapshot installation. cluster/workarounds.md lists each fault with its test.
//
// Raft's main goroutine alone changes term and state. The transport only reads them, and otherwise acts by passing
// an RPC to that goroutine. The wire format is the library's, so each rule also holds in a rolling upgrade.
//
// # Incoming RPCs
//
//	all              committed.go   refused if it comes from another branch of the log
//	heartbeat        heartbeat.go   one of the current term is acknowledged at once; Raft gets a copy
//	AppendEntries    append.go      commits nothing beyond its own end; entries that a snapshot covers are dropped
//	InstallSnapshot  snapshot.go    aborted if the sender stalls; skipped if the log covers it; never concurrent
//	                                with a local snapshot; restarts the node if it replaces a diverged log
//	RequestPreVote   election.go    accepted only from the process that responds at the candidate's address;
//	                                a longer log campaigns at once
//	                 failover.go    granted to a better candidate once the leader's process is found gone
//	either vote      election.go    judged by the log alone once the leader is silent
//
// # Outgoing RPCs
//
//	all              transport.go   reach only the named server; retried on a stale connection
//	                 admission.go   a leader sends none to a process that may have forgotten a later leader
//	AppendEntries    replication.go sent only while this node leads; commits nothing beyond its own end;
//	                                a failure is reported to Raft when the follower is back;
//	                                a later term in the response becomes this node's
//	                 discard.go     after an untrusted election, without the requests that this node failed to commit
//	                 pacing.go      bytes in flight fit the link; a deadline grows with the size
//	                 nonvoter.go    carries only committed entries to a nonvoter or a removed node
//	                 stream.go      sent while the leader writes the entry, under the same rules
//	                 window.go      several are in flight if the round trip exceeds a write
//	InstallSnapshot  snapshot.go    started only while this node leads
//	either vote      election.go    carries the process's run ID; a leader that stepped down waits for others
//	                 timer.go       gives the election more time on a slow disk, and after each one that failed
//	                 trust.go       votes of untrusted nodes count only in a term that was chosen at random
//	RequestPreVote   failover.go    sent as soon as the leader's process is found gone
//	TimeoutNow       handover.go    sent when the target has the whole log; Raft's own transfer is never used
package raftnet
