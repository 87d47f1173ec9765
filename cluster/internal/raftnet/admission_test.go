package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/peer"
)

func TestRestartedFollowerMustRegainWhatItAcknowledged(t *testing.T) {
	const id, term = "n2", 5
	leader := &Transport{raft: noRaft, PeerTrusted: func(peer.Status) bool { return false }}
	acknowledge := func(p *process, index uint64) {
		leader.follower(id).accepted(&raft.AppendEntriesRequest{Term: term, PrevLogEntry: index}, p)
	}
	want := func(when string, term, index uint64, want bool) {
		t.Helper()
		if got := leader.MayLackAcknowledged(id, term, index); got != want {
			t.Errorf("%s, MayLackAcknowledged(term %d, index %d) = %t, want %t", when, term, index, got, want)
		}
	}
	first := leader.processOf(peer.Status{ServerID: id, Run: "first"})
	acknowledge(first, 10)
	leader.processOf(peer.Status{ServerID: id, Run: "first"})
	want("after another connection", term, 8, false)

	second := leader.processOf(peer.Status{ServerID: id, Run: "second"})
	want("after a restart", term, 8, true)
	want("after a restart", term, 10, false)
	want("after a restart", term+1, 8, false)
	acknowledge(first, 11)
	want("after a late response of the first process", term, 10, true)
	acknowledge(second, 9)
	want("while the second catches up", term, 9, true)
	acknowledge(second, 11)
	want("when the second has caught up", term, 9, false)
}
