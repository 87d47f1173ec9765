package chaos

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// With one node down, the upgraded node's vote is needed. If its pre-vote made a v0.4.0 candidate skip terms, that
// candidate would count them as failed elections, and abstain for 4 s. v0.5.0 skips by itself, and does not abstain.
func TestUpgradeWithANodeDownElectsTheOldLeaderWithoutDelay(t *testing.T) {
	mostlyWaits(t)
	for commit, skips := range map[string]bool{"3a977b4": false, "705c7e0": true} {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, ClusterConfig{Binary: testbin.ReleasedAt(t, commit)})
			holder := newCaller(t, "holder", NewHistory())
			held := wantOK(t, holder.Acquire(t.Context(), c.Endpoint(0), "held", time.Hour))
			leader := awaitLeader(t, c, -1)
			down, upgraded := others(c, leader)[0], others(c, leader)[1]
			term := view(t, c, leader).Term
			must(t, c.Kill(upgraded))
			wantOK(t, holder.Acquire(t.Context(), c.Endpoint(leader), "missed", time.Hour)) // only the old leader can win
			must(t, c.Kill(down))
			testkit.Until(t, "the leader to step down", func() bool { return view(t, c, leader).Leader == "" })

			c.Use(upgraded, program(t))
			must(t, c.Start(upgraded))
			began := time.Now()
			awaitReady(t, c, leader, upgraded)
			wantOK(t, holder.Renew(t.Context(), c.Endpoint(leader), "held", held.Token, time.Hour))
			t.Log("renewed after ", time.Since(began))
			got := view(t, c, leader)
			if got.Leader != got.Node || got.Term > term+64 != skips {
				t.Errorf("%s leads in term %d after %d; want %s, and skipped terms: %v", got.Leader, got.Term, term, got.Node, skips)
			}
		})
	}
}
