package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
)

func TestNodesStartInAnyOrder(t *testing.T) {
	t.Parallel()
	for _, order := range [][]int{{0, 1, 2}, {2, 0, 1}, {1, 2, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			t.Parallel()
			seeds := newSeeds(t, "n1", "n2", "n3")
			var runs []<-chan outcome
			for i, at := range order {
				s := seeds[at]
				s.start()
				runs = append(runs, s.begin(t.Context()))
				if i < len(order)-1 {
					// Start the next node only after this one has logged which node it is waiting for.
					s.log.Wait(t, seeds[order[len(order)-1]].id+" (")
					if s.st.Identity().ClusterID != "" {
						t.Fatal("it did not wait for all")
					}
				}
			}
			var cluster string
			for _, run := range runs {
				o := await(t, run)
				if o.err != nil {
					t.Fatal(o.err)
				}
				if cluster == "" {
					cluster = o.id.ClusterID
				}
				if o.id.ClusterID != cluster {
					t.Fatal("two clusters")
				}
			}
			for _, s := range seeds {
				wantBootstrapped(t, s)
				if lines := strings.Count(s.log.String(), "waiting to form"); lines > 1 {
					t.Errorf("%s logged %d lines within seconds", s.id, lines)
				}
			}
			// A restart ignores the list, and needs no other node.
			for _, s := range seeds {
				s.stop()
				s.start()
				s.list = nil
				if id, err := s.bootstrap(t.Context()); err != nil || id.ClusterID != cluster {
					t.Fatalf("restarted: %+v, %v", id, err)
				}
				wantBootstrapped(t, s)
				s.stop()
			}
		})
	}
}

func TestOneNodeFormsACluster(t *testing.T) {
	t.Parallel()
	form(t, newSeeds(t, "n1")...)
}

func TestCancelledBootstrapStoresNoCluster(t *testing.T) {
	t.Parallel()
	s := newSeeds(t, "n1", "n2")[0]
	s.start()
	ctx, cancel := context.WithCancel(t.Context())
	run := s.begin(ctx)
	s.log.Wait(t, "waiting to form")
	cancel()
	if o := await(t, run); !errors.Is(o.err, context.Canceled) {
		t.Fatalf("Run returned %v, want %v", o.err, context.Canceled)
	}
	if id := s.st.Identity().ClusterID; id != "" {
		t.Fatalf("a cancelled Run stored the cluster ID %q, want none", id)
	}
}

// TestDeathAtEachStepOfBootstrap stops n1 after each of its writes, and restarts it alone. It must keep its decision,
// because other nodes may depend on it.
func TestDeathAtEachStepOfBootstrap(t *testing.T) {
	t.Parallel()
	for done := range 7 {
		for _, kind := range bothKinds {
			t.Run(fmt.Sprintf("%d writes, %s", done, kind), func(t *testing.T) {
				t.Parallel()
				seeds := newSeeds(t, "n1", "n2", "n3")
				n1 := seeds[0]
				n1.kind = kind
				var failAt atomic.Int32
				n1.write = func() error {
					if failAt.Add(-1) == 0 {
						return errors.New("crash")
					}
					return nil
				}
				for _, s := range seeds {
					s.start()
				}
				failAt.Store(int32(done + 1))
				if _, err := n1.bootstrap(t.Context()); done < 5 && err == nil || done == 6 && err != nil {
					t.Fatalf("bootstrap should take 5 or 6 writes: %v", err)
				}
				failAt.Store(0)
				id := n1.st.Identity()
				n1.stop()
				if id.ClusterID == "" {
					// Nothing was decided yet, so all three nodes are needed again.
					n1.start()
					run := n1.begin(t.Context())
					for _, s := range seeds[1:] {
						if _, err := s.bootstrap(t.Context()); err != nil {
							t.Fatal(err)
						}
					}
					await(t, run)
					wantBootstrapped(t, n1)
					return
				}
				n2, n3 := seeds[1], seeds[2]
				n2.stop()
				n3.stop()
				n1.start()
				got, err := n1.bootstrap(t.Context())
				if err != nil || got.ClusterID != id.ClusterID {
					t.Fatalf("restarted: %+v, %v", got, err)
				}
				wantBootstrapped(t, n1)
				// The others follow it into the same cluster.
				n2.start()
				n3.start()
				for _, run := range []<-chan outcome{n2.begin(t.Context()), n3.begin(t.Context())} {
					if o := await(t, run); o.err != nil || o.id.ClusterID != id.ClusterID {
						t.Fatalf("got %+v, %v", o.id, o.err)
					}
				}
				wantBootstrapped(t, n2)
				wantBootstrapped(t, n3)
			})
		}
	}
}

func TestWipedDiskDoesNotTakeItsOldPlace(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	cluster := form(t, seeds...)
	n2 := seeds[1]
	n2.wipe()
	seeds[2].stop() // one peer is enough to refuse it
	n2.start()
	_, err := n2.bootstrap(t.Context())
	nodetest.WantError(t, err, cluster.ClusterID, "knows n2 with another data directory", "remove n2 from the cluster", "--join")
	if id := n2.st.Identity(); id.ClusterID != "" {
		t.Fatalf("it wrote %+v", id)
	}
	// Both ends refuse Raft connections, whatever identity the replaced disk presents.
	n1 := seeds[0]
	n1.net.RaftLayer()
	n2.net.RaftLayer()
	old := cluster.Initial[1]
	_, err = n1.net.RaftLayer().Dial(peer.RaftAddress(old.ServerID(), raft.ServerAddress(old.ClusterAddr)), nodetest.Timeout)
	nodetest.WantError(t, err, "refused")
	_, err = n2.net.RaftLayer().Dial(peer.RaftAddress(n1.st.Identity().ServerID(), raft.ServerAddress(n1.addr)), nodetest.Timeout)
	nodetest.WantError(t, err, "does not belong to a cluster yet")
}

func TestTwoOfThreeWipedMakeNoSecondCluster(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	form(t, seeds...)
	for _, s := range seeds[1:] {
		s.wipe()
		s.start()
	}
	for _, s := range seeds[1:] {
		_, err := s.bootstrap(t.Context())
		nodetest.WantError(t, err, "with another data directory", "remove "+s.id)
		if s.st.Identity().ClusterID != "" {
			t.Fatal("a second cluster")
		}
	}
}

func TestNodeOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	foreign := newSeeds(t, "n3")
	form(t, foreign...)
	seeds := newSeeds(t, "n1", "n2", "n3")
	for _, s := range seeds[:2] {
		s.list = member.List{seeds[0].list[0], seeds[0].list[1], {ID: "n3", ClusterAddr: foreign[0].addr}}
		s.start()
	}
	for _, s := range seeds[:2] {
		_, err := s.bootstrap(t.Context())
		nodetest.WantError(t, err, "node n3 already belongs to cluster", "--join", "correct the list")
	}
	// Conversely, a node with state ignores the list and keeps its identity, and its connections are refused.
	_, err := foreign[0].net.RaftLayer().Dial(peer.RaftAddress(seeds[0].st.Identity().ServerID(), raft.ServerAddress(seeds[0].addr)), nodetest.Timeout)
	nodetest.WantError(t, err, "refused")
}

// TestReplacedWhileForming replaces n3 after n1 has decided and before n2 has. n1, which has the only data, and n2 must
// form a working cluster.
func TestReplacedWhileForming(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	n1, n2, n3 := seeds[0], seeds[1], seeds[2]
	for _, s := range seeds {
		s.start()
	}
	if _, err := n1.bootstrap(t.Context()); err != nil {
		t.Fatal(err)
	}
	n3.wipe()
	n3.start()
	if id, err := n2.bootstrap(t.Context()); err != nil || id.ClusterID != n1.st.Identity().ClusterID {
		t.Fatalf("%+v, %v", id, err)
	}
	_, err := n3.bootstrap(t.Context())
	nodetest.WantError(t, err, "knows n3 with another data directory", "remove n3")
}

func TestListsMustAgree(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	n1, n2 := seeds[0], seeds[1]
	n2.list = n2.list[:2]
	for _, s := range seeds {
		s.start()
	}
	run := n1.begin(t.Context())
	n1.log.Wait(t, "n2 (", "its --initial-cluster differs")
	ctx, cancel := context.WithCancel(t.Context())
	run2 := n2.begin(ctx)
	n2.log.Wait(t, "n1 (", "its --initial-cluster differs")
	cancel()
	await(t, run2)
	// Once corrected, it continues.
	n2.stop()
	n2.list = n1.list
	n2.start()
	run2 = n2.begin(t.Context())
	for _, r := range []<-chan outcome{run, run2} {
		if o := await(t, r); o.err != nil {
			t.Fatal(o.err)
		}
	}
	// A member that stopped before it learned of the cluster may return with another list, as after a move.
	n3 := seeds[2]
	n3.list = n3.list[1:]
	if id, err := n3.bootstrap(t.Context()); err != nil || id.ClusterID != n1.st.Identity().ClusterID {
		t.Fatal(id, err)
	}
}

// The first leader sets the floor, so a node with a fixed floor must not form a cluster with nodes that use auto.
func TestFloorsMustAgree(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	n1, n2, n3 := seeds[0], seeds[1], seeds[2]
	n1.floor, n2.floor, n3.floor = "1000", "auto", "1000"
	for _, s := range seeds {
		s.start()
	}
	run := n1.begin(t.Context())
	n1.log.Wait(t, "n2 (", "its --token-floor is auto, and this node's is 1000")
	n2.stop()
	n2.floor = "1000"
	n2.start()
	for _, r := range []<-chan outcome{run, n2.begin(t.Context())} {
		if o := await(t, r); o.err != nil {
			t.Fatal(o.err)
		}
	}
	// A node that stopped before it learned of the cluster returns with another floor, and could be the first leader.
	n3.stop()
	n3.floor = "auto"
	n3.start()
	ctx, cancel := context.WithCancel(t.Context())
	run = n3.begin(ctx)
	n3.log.Wait(t, "n1 (", "its --token-floor is 1000, and this node's is auto")
	cancel()
	await(t, run)
}

func TestBootstrapRefusesAtOnce(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	for _, s := range seeds {
		s.start()
	}
	n1 := seeds[0]
	full := n1.list
	n1.list = nil
	_, err := n1.bootstrap(t.Context())
	nodetest.WantError(t, err, "--initial-cluster: required", "--join")
	n1.list = full[1:]
	_, err = n1.bootstrap(t.Context())
	nodetest.WantError(t, err, "does not include this node", "--node-id n1")
	n1.list = append(member.List{{ID: "n4", ClusterAddr: full[0].ClusterAddr}}, full...)
	_, err = n1.bootstrap(t.Context())
	nodetest.WantError(t, err, full[0].ClusterAddr+" is listed twice")
}

func TestCopiedDataDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2")
	seeds[0].start()
	seeds[1].kind = seeds[0].kind
	if err := os.CopyFS(seeds[1].dir, os.DirFS(seeds[0].dir)); err != nil {
		t.Fatal(err)
	}
	seeds[1].start()
	_, err := seeds[0].bootstrap(t.Context())
	nodetest.WantError(t, err, "--data-dir", "n1 and n2", "same instance ID")
}

func TestAddressThatLeadsToAnotherNode(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	n1 := seeds[0]
	for _, s := range seeds {
		s.start()
	}
	n1.list = member.List{n1.list[0], {ID: "n2", ClusterAddr: n1.list[2].ClusterAddr}, {ID: "n3", ClusterAddr: n1.list[1].ClusterAddr}}
	ctx, cancel := context.WithCancel(t.Context())
	run := n1.begin(ctx)
	n1.log.Wait(t, "n2 (", "node n3 responds there")
	cancel()
	await(t, run)
	if n1.st.Identity().ClusterID != "" {
		t.Fatal("it bootstrapped")
	}
}

func TestAutoFloorNeedsRightClocks(t *testing.T) {
	t.Parallel()
	t.Run("never set", func(t *testing.T) {
		s := newSeeds(t, "n1", "n2")[0]
		s.auto, s.now = true, func() time.Time { return time.Date(2025, 12, 31, 23, 59, 59, 0, time.UTC) }
		s.start()
		_, err := s.bootstrap(t.Context())
		nodetest.WantError(t, err, "--token-floor", "2025-12-31T23:59:59Z")
	})
	t.Run("a number needs no clock", func(t *testing.T) {
		s := newSeeds(t, "n1")[0]
		s.now = func() time.Time { return time.Unix(0, 0) }
		form(t, s)
	})
	t.Run("another node's differs", func(t *testing.T) {
		seeds := newSeeds(t, "n1", "n2")
		var mu sync.Mutex
		wrong := 75 * time.Second
		seeds[1].now = func() time.Time {
			mu.Lock()
			defer mu.Unlock()
			return time.Now().Add(wrong)
		}
		var runs []<-chan outcome
		for _, s := range seeds {
			s.auto = true
			s.start()
		}
		for _, s := range seeds {
			runs = append(runs, s.begin(t.Context()))
		}
		// Both nodes log the difference, and continue once the clock is set.
		seeds[0].log.Wait(t, "n2 (", "its clock is 1m1", "--token-floor auto allows 1m0s")
		mu.Lock()
		wrong = 50 * time.Second
		mu.Unlock()
		for _, run := range runs {
			if o := await(t, run); o.err != nil {
				t.Fatal(o.err)
			}
		}
	})
}
