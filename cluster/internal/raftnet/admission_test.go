package raftnet

import (
	"testing"

	"github.com/highwater/highwater/cluster/internal/peer"
)

func TestHandshakeAdmitsOnlyATrustedProcess(t *testing.T) {
	leader := &Transport{raft: noRaft, PeerTrusted: func(s peer.Status) bool { return s.Run == "trusted" }}
	for _, run := range []string{"trusted", "restarted"} {
		if got, want := leader.processOf(peer.Status{ServerID: "n2", Run: run}).admitted.Load(), run == "trusted"; got != want {
			t.Errorf("the %s process is admitted: %t, want %t", run, got, want)
		}
	}
}
