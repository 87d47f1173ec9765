package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/internal/testkit"
)

// A stream must leave membership changes to Raft, and must not pick up what this node writes in a later term.
func TestStreamReadsOnlyItsTermsCommands(t *testing.T) {
	n := waitLeader(t, formRaft(t, newSeeds(t, "n1")...)...)
	n.apply(t, 1, 3)
	if err := n.raft.AddNonvoter("n2", raft.ServerAddress(testkit.FreeAddr(t)), 0, 0).Error(); err != nil {
		t.Fatal(err)
	}
	n.apply(t, 4, 4)
	term, last := n.raft.CurrentTerm(), n.raft.LastIndex()
	for name, c := range map[string]struct {
		writing        uint64 // the term of an entry that is being written
		prev           uint64
		limit, entries int
		stuckAt        uint64
	}{
		"up to a membership change": {term, last - 5, minAppendBytes, 3, last - 1},
		"up to the limit":           {term, last - 5, 500, 2, 0},
		"a write in progress":       {term, last - 1, minAppendBytes, 2, 0},
		"a write in a later term":   {term + 1, last - 1, minAppendBytes, 1, 0},
	} {
		n.transport.writing.Store(&[]*raft.Log{{Index: last + 1, Term: c.writing, Type: raft.LogCommand}})
		entries, _, stuckAt := n.transport.commands(c.prev+1, n.transport.lastIndex(term), term, c.limit)
		if len(entries) != c.entries || stuckAt != c.stuckAt {
			t.Errorf("%s: %d entries, stuck at %d", name, len(entries), stuckAt)
		}
	}
}

// A follower that restarts knows of the commit that arrived with its last entries.
func TestCommitIndexIsKnownAfterARestart(t *testing.T) {
	f, leader := newFollower(t, bothKinds[0])
	leader.entries(1, 2, 20, 2, 15)
	f.halt()
	f.start()
	if e := startRaft(t, f.seed).st.History().Last(); e.Index != 15 || e.Term != 2 {
		t.Errorf("entry %d of term %d is known to be committed", e.Index, e.Term)
	}
}
