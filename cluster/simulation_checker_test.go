package cluster

import (
	"testing"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/lease"
)

// The search meets these situations too rarely to keep its own checks right.

func TestTokenThatALaterBranchRepeatsExplainsNoEarlierRequest(t *testing.T) {
	s := &search{evidence: newEvidence(t, t.TempDir())}
	s.ledger = &ledger{losses: []loss{{lastOld: 20, firstNew: 35}, {lastOld: 40, firstNew: 55, mayRepeat: true}}}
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
	got := loss{lastOld: 0, inheritedUpTo: 100}.withoutInherited(records)
	if len(got) != 3 || got[0].Return != 0 || got[1].Token != 101 {
		t.Errorf("withoutInherited left %v, want all but the second grant", got)
	}
}
