package raftnet

import (
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/testkit"
)

// loneLeader is n1 of three. n2 votes for it and accepts its heartbeats, but stores no entry.
type loneLeader struct {
	*raftNode
	n2         *fakeLeader
	beforeVote chan func()
}

// newLoneLeader returns the leader of term 3, with its no-op at index 2 and a command at 3.
func newLoneLeader(t *testing.T) *loneLeader {
	l := &loneLeader{beforeVote: make(chan func(), 1)}
	l.raftNode, l.n2 = newFollower(t, storage.WAL)
	l.n2.serve(func(rpc raft.RPC) {
		switch req := rpc.Command.(type) {
		case *raft.RequestVoteRequest:
			if len(l.beforeVote) > 0 {
				(<-l.beforeVote)()
			}
			rpc.Respond(&raft.RequestVoteResponse{Term: req.Term, Granted: true}, nil)
		case *raft.AppendEntriesRequest:
			rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: len(req.Entries) == 0}, nil)
		default:
			rpc.Respond(nil, errors.New("refused by the test"))
		}
	})
	l.campaign(3)
	l.awaitIndex(2)
	l.raft.Apply([]byte("request"), 0)
	l.awaitIndex(3)
	return l
}

func (l *loneLeader) campaign(term uint64) {
	l.transport.call(raft.RPC{Command: l.transport.moveTo(term - 1)})
	l.transport.call(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: l.transport.header()}})
}

func (l *loneLeader) awaitIndex(index uint64) {
	testkit.Until(l.t, "a write of the log", func() bool { return l.raft.LastIndex() == index })
}

// untrustedTerm stands for the term that an untrusted candidate has chosen.
const untrustedTerm = 500

func TestLeaderDiscardsOnlyItsOwnRequestsAfterAnUntrustedElection(t *testing.T) {
	for name, c := range map[string]struct {
		between func(*loneLeader)
		term    uint64   // of its next election
		want    []uint64 // the terms of the entries from index 2
	}{
		"untrusted election": {func(*loneLeader) {}, 500, []uint64{3, 500, 500}},
		"ordinary election":  {func(*loneLeader) {}, 5, []uint64{3, 3, 5}},
		// The successor may have acknowledged the request, although n1 has not heard of a commit.
		"a successor continued the log":     {func(l *loneLeader) { l.n2.entries(3, 4, 4, 4, 0) }, 500, []uint64{3, 3, 4, 500}},
		"another node won the chosen term":  {func(l *loneLeader) { l.n2.entries(3, 4, 4, 500, 0) }, 502, []uint64{3, 3, 500, 502}},
		"a successor committed the request": {func(l *loneLeader) { l.n2.entries(3, 4, 3, 4, 3) }, 500, []uint64{3, 3, 500}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLoneLeader(t)
			l.transport.trust.term.Store(untrustedTerm)
			c.between(l)
			l.campaign(c.term)
			l.awaitIndex(uint64(len(c.want)) + 1)
			var got []uint64
			for i := range c.want {
				entry, _ := l.transport.stored(uint64(i) + 2)
				got = append(got, entry.Term)
			}
			if !slices.Equal(got, c.want) || l.transport.WouldDiscard() != (name == "ordinary election") {
				t.Errorf("the entries have the terms %v, want %v; WouldDiscard() = %t", got, c.want, l.transport.WouldDiscard())
			}
		})
	}
}

// A snapshot deletes the log's end without a write after it.
func TestOnlyDeletingUncommittedEntriesEndsTrustAndOwnership(t *testing.T) {
	t.Parallel()
	l := newLoneLeader(t)
	l.n2.entries(3, 4, 3, 4, 2)
	for _, c := range []struct {
		index, lostIn uint64
		uncommitted   member.Entry
	}{{1, 0, member.Entry{Index: 3, Term: 3}}, {3, 4, member.Entry{}}} {
		testkit.Must(t, l.transport.Log().DeleteRange(c.index, c.index))
		if lostIn, first := l.transport.TrustLostIn(), l.transport.FirstUncommitted(); lostIn != c.lostIn || first != c.uncommitted {
			t.Errorf("without entry %d, TrustLostIn() = %d and FirstUncommitted() = %v, want %d and %v",
				c.index, lostIn, first, c.lostIn, c.uncommitted)
		}
	}
}

// A follower that got the old entry could commit it.
func TestEntryCannotBeReadWhileItIsDiscarded(t *testing.T) {
	t.Parallel()
	l := newLoneLeader(t)
	read := make(chan error, 1)
	l.beforeVote <- func() { // n1 has stored its own vote, so its next write is the discard
		l.beforeWrite.Store(new(func() {
			l.transport.cancel() // ends the wait
			read <- l.transport.Log().GetLog(3, new(raft.Log))
		}))
	}
	l.transport.trust.term.Store(untrustedTerm)
	l.campaign(untrustedTerm)
	if err := <-read; !errors.Is(err, raft.ErrTransportShutdown) {
		t.Errorf("GetLog during the discard returned %v, want it to wait until the transport closes", err)
	}
}

func TestOwnEntriesKeepNothingCommittedOrReplaced(t *testing.T) {
	var own ownEntries
	old, replacement := []*raft.Log{{Index: 1}, {Index: 2}, {Index: 3}}, &raft.Log{Index: 3}
	own.add(old, 0)
	own.add([]*raft.Log{replacement}, 1)
	if want := []*raft.Log{old[1], replacement}; !slices.Equal(own.entries, want) {
		t.Errorf("add left %v, want %v", own.entries, want)
	}
}
