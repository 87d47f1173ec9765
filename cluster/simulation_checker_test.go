package cluster

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/lease"
)

// The search meets these situations too rarely to keep its own checks right.

func TestTokenThatALaterBranchRepeatsExplainsNoEarlierRequest(t *testing.T) {
	s := &search{evidence: newEvidence(t, t.TempDir())}
	s.ledger = &ledger{losses: []loss{{lastOld: 20, firstNew: 35}, {lastOld: 40, firstNew: 55, clocks: excuseClockWarning}}}
	grant := func(holder string, at int64) history.Record {
		return history.Record{
			Op: history.OpAcquire, Name: "r", Invoke: at, Return: at + 5, Outcome: history.OK,
			Holder: holder, Token: 7, TTLMs: 1000, RemainingMs: 1000,
		}
	}
	s.records = []history.Record{
		grant("lost", 10),
		{
			Op: history.OpRelease, Name: "r", Invoke: 30, Return: 36, Outcome: history.Refused,
			Token: 7, Code: lease.CodeLeaseLost, Reason: lease.ReasonForgotten,
		},
		grant("again", 60),
	}
	s.checkHistory()
	if len(s.violated) > 0 {
		t.Errorf("violated %v, want no check", s.violated)
	}
}

func TestLossHasNoExcuseIfTheOutvotedNodeWasReachable(t *testing.T) {
	old, successor := &process{machine: &machine{}, name: "n1"}, &process{machine: &machine{}, name: "n2"}
	// A restored majority can skip to a lower term than the lost branch has.
	a, b := &ledgerEntry{index: 5, term: 9}, &ledgerEntry{index: 6, term: 3}
	for name, c := range map[string]struct {
		leader, reachable *process
		last, next        *ledgerEntry
		want              excuse
	}{
		"a reachable leader committed first": {successor, old, a, b, ""},
		"a reachable leader commits last":    {old, old, b, a, ""},
		"a hidden leader committed first":    {successor, successor, a, b, excuseNewerDataHidden},
		"a hidden leader commits last":       {old, nil, b, a, excuseLateCommit},
	} {
		l := &ledger{
			started: []*process{old, successor},
			disks:   map[string]diskContents{"n1": {a.index: a}, "n2": {b.index: b}},
			leaders: map[uint64]election{a.term: {at: 1}, b.term: {at: 2}},
		}
		if c.reachable != nil {
			l.setReachable([]*process{c.reachable})
		}
		if got := l.lossExcuse(c.leader, c.last, c.next); got != c.want {
			t.Errorf("%s: lossExcuse = %q, want %q", name, got, c.want)
		}
	}
}

func TestBarrierThatEndsASnapshotCanBeOverruled(t *testing.T) {
	command, state := &raft.Log{Index: 1, Term: 1, Data: []byte("grant")}, fsm.Info{Index: 1, Digest: 7}
	for snapshotEnd, want := range map[uint64]bool{1: false, 2: true} {
		s := &search{evidence: newEvidence(t, t.TempDir())}
		l := newLedger(s)
		for _, name := range []string{"n2", "n3"} {
			l.store(name, []*raft.Log{command, {Index: 2, Term: 1, Type: raft.LogBarrier}})
		}
		l.apply(&process{name: "n2"}, state, member.Entry{})
		l.noteCommit("n2", 2)
		l.apply(&process{name: "n1"}, state, member.Entry{Index: snapshotEnd, Term: 1})

		l.store("n2", []*raft.Log{{Index: 2, Term: 100, Type: raft.LogNoop}}) // after a rollback
		if got := l.conflict("n1", "n2"); got != want {
			t.Errorf("conflict with a snapshot up to entry %d = %t, want %t", snapshotEnd, got, want)
		}
	}
}

func TestLedgerKnowsWhatANodeHadCommittedWhenItEnded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		defer c.stopAll()
		leader, l := c.leader(), newLedger(nil)
		c.issue(leader, 1)
		name, index := leader.cfg.NodeID, leader.raft.Load().CommitIndex()
		l.store(name, []*raft.Log{{Index: index}})
		c.sim.onEnd = l.noteEnd

		c.process(name).crash()
		if !l.disks[name][index].committed {
			t.Errorf("entry %d does not count as committed", index)
		}
	})
}

func TestOnlyTheEventsOfARightStateMayDiffer(t *testing.T) {
	right := fsm.Info{Digest: 1, LastToken: 7}
	l := &ledger{byDigest: map[uint64]*ledgerEntry{right.Digest: {info: right}}}
	for info, want := range map[fsm.Info]bool{
		{Digest: 1, LastToken: 7, Position: lease.EventID{Generation: lease.Generation{9}}}: true,
		{Digest: 1, LastToken: 8}: false,
		{Digest: 2, LastToken: 7}: false,
	} {
		if got := l.isRight(info); got != want {
			t.Errorf("isRight(%+v) = %t, want %t", info, got, want)
		}
	}
}

func TestInheritedRequestsExcuseOnlyTokensBelowTheNewFloor(t *testing.T) {
	var records []history.Record
	for i, token := range []lease.Token{7, 7, 101, 101} {
		records = append(records, history.Record{Op: history.OpAcquire, Outcome: history.OK, Return: int64(i), Token: token})
	}
	got := loss{lastOld: 0, floor: 100}.withoutInherited(records)
	if len(got) != 3 || got[0].Return != 0 || got[1].Token != 101 {
		t.Errorf("withoutInherited left %v, want all but the second grant", got)
	}
}
