package raftnet

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/testkit"
)

// Raft must count a follower only for the entries that a shortened request carried.
func TestShortenedAppendIsContinued(t *testing.T) {
	nodes := formRaft(t, newSeeds(t, "n1", "n2", "n3")...)
	leader := waitLeader(t, nodes...)
	away := others(nodes, leader)[0]
	leader.apply(t, 1, 1)
	away.kept.wait(t, "e1")
	away.halt()
	for range maxAppendBytes>>20 + 1 {
		if err := leader.raft.Apply(make([]byte, 1<<20), nodetest.Timeout).Error(); err != nil {
			t.Fatal(err)
		}
	}
	leader.apply(t, 2, 2)
	away.start()
	back := startRaft(t, away.seed)
	back.kept.wait(t, "e2")
	if skipped := fmt.Sprint("previous-index=", leader.raft.LastIndex()); strings.Contains(back.raftLog.String(), skipped) {
		t.Error("the leader continued after entries that it had not sent")
	}
}

// pausingLog blocks replication when it reads one index, as the scheduler or a disk can. The transport also reads the
// log, to check requests that it receives.
type pausingLog struct {
	raft.LogStore
	index          uint64
	paused, resume chan struct{}
}

func (l pausingLog) GetLog(index uint64, entry *raft.Log) error {
	if index == l.index && strings.Contains(string(debug.Stack()), "replicateTo") {
		l.paused <- struct{}{}
		<-l.resume
	}
	return l.LogStore.GetLog(index, entry)
}

func (pausingLog) IsMonotonic() bool { return true }

// A leader reads entry 2 for a request, its successor replaces entries 2 and 3, and it then reads entry 3.
func TestDeposedLeaderDoesNotMixTwoLogs(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3", "n4", "n5")
	form(t, seeds...)
	log := pausingLog{seeds[0].st.Log, 3, make(chan struct{}, 100), make(chan struct{})}
	resume := sync.OnceFunc(func() { close(log.resume) })
	defer resume()
	seeds[0].st.Log = log
	old := startRaft(t, seeds[0])
	first := string(old.transport.id)
	var next *fakeLeader
	for _, s := range seeds[2:] {
		next = impersonate(t, s, old)
		next.serve(func(rpc raft.RPC) { // vote for n1 and acknowledge heartbeats, but store nothing
			switch req := rpc.Command.(type) {
			case *raft.RequestPreVoteRequest:
				rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term, Granted: string(req.ID) == first}, nil)
			case *raft.RequestVoteRequest:
				rpc.Respond(&raft.RequestVoteResponse{Term: req.Term, Granted: true}, nil)
			case *raft.AppendEntriesRequest:
				if lastIndexOf(req) == 0 {
					rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil)
				}
			}
		})
	}
	testkit.Until(t, "n1 to lead", func() bool { return old.raft.State() == raft.Leader })
	f := startRaft(t, seeds[1])
	testkit.Until(t, "n2 to store entry 2", func() bool { return f.raft.LastIndex() == 2 })
	old.raft.Barrier(0)
	<-log.paused
	term := old.raft.CurrentTerm() + 1
	next.entries(1, 2, 3, term, 0)
	resume()
	old.raft.Shutdown().Error() // waits for the request

	// The successor replicates as Raft does: backwards until the logs match.
	next.follower = f
	if !next.send(&raft.AppendEntriesRequest{Term: term, PrevLogEntry: 3, PrevLogTerm: term, LeaderCommitIndex: 3}) {
		next.entries(1, 2, 3, term, 3)
	}
	f.kept.wait(t, "e3")
	if got := f.kept.all(); !slices.Equal(got, []string{"e2", "e3"}) {
		t.Errorf("n2 applied %v, but e2 and e3 are committed", got)
	}
}

// Raft has read entry 4 for a request when the log is compacted up to entry 5. A follower that stored what the log then
// returns for entry 5 would skip that entry's commands.
func TestSyntheticEntryIsNotReplicated(t *testing.T) {
	seeds := newSeeds(t, "n1")
	seeds[0].kind = storage.Bolt // raft-wal can still read entries that were cut from a segment's front
	source := waitLeader(t, formRaft(t, seeds...)...)
	source.apply(t, 3, 5)
	if err := source.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	source.apply(t, 6, 6)
	var entry raft.Log
	if err := cmp.Or(source.st.Log.DeleteRange(1, 5), source.st.Log.GetLog(5, &entry)); err != nil {
		t.Fatal(err)
	}
	f, leader := newFollower(t, bothKinds[0])
	leader.entries(1, 2, 4, entry.Term, 4)
	id, addr := leader.to()
	err := leader.transport.AppendEntries(id, addr, &raft.AppendEntriesRequest{
		RPCHeader: leader.header, Term: entry.Term, PrevLogEntry: 4, PrevLogTerm: entry.Term, Entries: []*raft.Log{&entry},
	}, &raft.AppendEntriesResponse{})
	if err == nil || f.raft.LastIndex() != 4 {
		t.Errorf("the follower's log ends at %d; error: %v", f.raft.LastIndex(), err)
	}
}
