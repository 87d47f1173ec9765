package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/lease"
)

// prepareJoin returns the configuration of a node that joins through another.
func (c *testCluster) prepareJoin(name string) *Config {
	c.Helper()
	return c.prepareJoinThrough(name, c.follower())
}

func (c *testCluster) prepareJoinThrough(name string, through *Node) *Config {
	c.Helper()
	l := c.net.listen(name, "")
	config := Config{
		NodeID: name, DataDir: filepath.Join(c.TempDir(), name), ClusterListener: l, ClusterListen: l.Addr().String(), ClusterAdvertise: l.Addr().String(),
		HTTPAdvertise: "127.0.0.1:9999", LogStore: LogStore(os.Getenv("HIGHWATER_LOG_STORE")), Version: "test", Dial: c.net.dial(name),
		RaftTimeout: testRaftTimeout, LeaderWait: testLeaderWait,
		Join: func(ctx context.Context, j Joiner) (string, error) { return through.AddMember(ctx, j) },
	}
	c.configs = slices.DeleteFunc(c.configs, func(o Config) bool { return o.NodeID == name })
	c.configs = append(c.configs, config)
	if !slices.Contains(c.names, name) {
		c.names = append(c.names, name)
	}
	return c.config(name)
}

// votes waits until the leader has committed that a node is a voter.
func (c *testCluster) votes(name string) {
	c.Helper()
	c.eventually(name+" votes", func() bool {
		return slices.ContainsFunc(c.leader().membership.committed().Members, func(m member.Member) bool { return m.ID == name && m.Voter })
	})
}

// ended waits until a node has exited by itself, and forgets it.
func (c *testCluster) ended(name, reason string) {
	c.Helper()
	n := c.node(name)
	select {
	case <-n.Done():
		nodetest.WantError(c, n.Err(), reason)
	case <-c.context().Done():
		c.Fatalf("%s still runs", name)
	}
	c.kill(name)
	c.names = slices.DeleteFunc(c.names, func(o string) bool { return o == name })
}

// A cluster grows from three to five nodes, one at a time. It serves requests through the new ones, and continues
// without two of the old ones.
func TestJoinGrowsAServingCluster(t *testing.T) { simulateInParallel(t, testJoinGrowsAServingCluster) }
func testJoinGrowsAServingCluster(t *testing.T) {
	c := startCluster(t, 3, nil)
	first := c.mustAcquire(c.leader(), "a", time.Minute)
	for _, name := range []string{"n4", "n5"} {
		c.prepareJoin(name)
		c.start(name)
		c.votes(name)
		c.waitReady(name)
		if l, _, err := c.node(name).GetLease(c.context(), "a", false); err != nil || l.Token != first.Token {
			t.Errorf("%s: %+v, %v", name, l, err)
		}
	}
	before := c.leader().membership.committed()
	// No node is reported as a voter before its promotion is committed.
	leads, promoting := c.leader(), slices.Clone(before.Members)
	for i := range promoting {
		promoting[i].Voter = promoting[i].ID != "n5"
	}
	leads.membership.config.Store(member.Configuration{Members: promoting, Index: before.Index})
	for _, s := range leads.Status().Nodes {
		if (s.Role == RoleNonvoter) != (s.ID == "n5") {
			t.Errorf("%s is a %s while n5 is promoted", s.ID, s.Role)
		}
	}
	leads.membership.config.Store(before)
	// Repeating the join succeeds, and changes nothing.
	id := c.node("n4").store.Identity()
	j := Joiner{ID: "n4", Instance: id.Instance, ClusterAddr: c.config("n4").ClusterAdvertise, HTTPAddr: "127.0.0.1:9999"}
	if cluster, err := c.follower().AddMember(c.context(), j); err != nil || cluster != c.leader().store.Identity().ClusterID {
		t.Errorf("%q, %v", cluster, err)
	}
	if after := c.leader().membership.committed(); after.Index != before.Index || !slices.Equal(before.Members, after.Members) {
		t.Errorf("the configuration is %v, was %v", after, before)
	}
	// A restart no longer needs --join, and ignores it.
	c.kill("n4")
	c.config("n4").Join = func(context.Context, Joiner) (string, error) { return "", errors.New("asked again") }
	c.start("n4")
	c.waitReady("n4")
	for _, name := range []string{"n1", "n2"} {
		c.kill(name)
	}
	if l := c.mustAcquire(c.node("n5"), "b", time.Minute); l.Token <= first.Token {
		t.Errorf("%+v", l)
	}
}

// A node that cannot join gets the reason and a remedy.
func TestRefusedJoinGivesARemedy(t *testing.T) { simulateInParallel(t, testRefusedJoinGivesARemedy) }
func testRefusedJoinGivesARemedy(t *testing.T) {
	c := startCluster(t, 3, nil)
	other := member.NewInstance()
	members := c.leader().members()
	good := Joiner{ID: "n4", Instance: other, ClusterAddr: "127.0.0.1:4444"}
	for name, change := range map[string]func(j *Joiner) string{
		"refused: node n2 is already a member": func(j *Joiner) string { j.ID = "n2"; return "highwater node remove n2" },
		"refused: node n2 has the same instance ID": func(j *Joiner) string {
			j.Instance = members[1].Instance
			return "empty the data directory"
		},
		"refused: node n3 has the address": func(j *Joiner) string { j.ClusterAddr = members[2].ClusterAddr; return "an address of its own" },
		// The loopback addresses of a single-machine cluster are unreachable from another machine.
		"refused: node n1 has the loopback address": func(j *Joiner) string { j.ClusterAddr = "10.0.0.4:4444"; return "--cluster-addr" },
		"bad-request: id":           func(j *Joiner) string { j.ID = "n.4"; return "" },
		"bad-request: instance":     func(j *Joiner) string { j.Instance = "x"; return "" },
		"bad-request: cluster_addr": func(j *Joiner) string { j.ClusterAddr = "0.0.0.0:4444"; return "" },
		"bad-request: http_addr":    func(j *Joiner) string { j.HTTPAddr = "x"; return "" },
	} {
		j := good
		procedure := change(&j)
		_, err := c.follower().AddMember(c.context(), j)
		var e *lease.Error
		if !errors.As(err, &e) || !strings.HasPrefix(e.Error(), name) || !strings.Contains(e.Procedure, procedure) {
			t.Errorf("%+v: %v, %+v; want %s", j, err, e, name)
		}
	}
	if got := c.leader().members(); len(got) != 3 {
		t.Errorf("%v", got)
	}
	// A node whose ID is taken exits with the procedure.
	config := c.prepareJoin("n9")
	config.NodeID = "n2"
	n := c.openStray(*config)
	select {
	case <-n.Done():
		nodetest.WantError(t, n.Err(), "--join", "highwater node remove n2")
	case <-c.context().Done():
		t.Fatal("it waits")
	}
	config.NodeID = "n9"
	// One with a wrong setting names the flag.
	c.prepareJoin("n9").Join = func(context.Context, Joiner) (string, error) { return "", lease.BadRequest("cluster_addr", "is wrong") }
	c.start("n9")
	c.ended("n9", "--cluster-advertise: is wrong")
}

// A node that joined with a wrong address becomes reachable once it restarts with the right one.
func TestJoinedUnderAWrongAddress(t *testing.T) { simulateInParallel(t, testJoinedUnderAWrongAddress) }
func testJoinedUnderAWrongAddress(t *testing.T) {
	c := startCluster(t, 3, nil)
	config := c.prepareJoin("n4")
	right := config.ClusterAdvertise
	config.ClusterAdvertise = "127.0.0.1:1"
	n := c.start("n4")
	c.eventually("it is let in", func() bool { return n.raft.Load() != nil })
	c.kill("n4")
	c.config("n4").ClusterAdvertise = right
	c.start("n4")
	c.votes("n4")
}

// A node is removed during a partition, and exits when it learns of that. It can rejoin under its old ID with an empty
// disk. With its old disk, it is refused.
func TestRemovedAndAddedAgain(t *testing.T) { simulateInParallel(t, testRemovedAndAddedAgain) }
func testRemovedAndAddedAgain(t *testing.T) {
	c := startCluster(t, 3, nil)
	gone := c.follower().cfg.NodeID
	c.net.isolate(gone, c.others(gone)...)
	if err := c.leader().RemoveNode(c.context(), gone); err != nil {
		t.Fatal(err)
	}
	if got := c.leader().members(); len(got) != 2 {
		t.Errorf("%v", got)
	}
	c.net.healAll()
	old := *c.config(gone)
	c.ended(gone, "was removed from the cluster")

	c.prepareJoin(gone)
	c.start(gone)
	c.votes(gone)
	c.waitReady(gone)
	// A process on the old disk starts too.
	old.ClusterListener, old.ClusterListen, old.ClusterAdvertise = c.net.listen(gone, ""), "127.0.0.1:0", ""
	old.InitialCluster = ""
	old.ClusterAdvertise = c.config(gone).ClusterAdvertise
	n := c.openStray(old)
	select {
	case <-n.Done():
		if !strings.Contains(n.Err().Error(), "was removed") {
			t.Error(n.Err())
		}
	case <-time.After(nodetest.Timeout):
		t.Error("the old disk takes part")
	}
	if got := c.leader().members(); len(got) != 3 {
		t.Errorf("%v", got)
	}
	// It stays through a leader change.
	if err := c.leader().TransferLeadership(c.context()); err != nil {
		t.Fatal(err)
	}
	c.waitReady(c.names...)
	c.mustAcquire(c.node(gone), "a", time.Minute)
}

// A joining node has seen only configurations from before its addition, and meets a node that knows no later ones
// either. It must not conclude that it was removed.
func TestJoinerMeetsALaggingNode(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testJoinerMeetsALaggingNode)
}
func testJoinerMeetsALaggingNode(t *testing.T) {
	c := startCluster(t, 3, nil)
	for i := range 3 * maxAppendEntries { // more than are sent at once
		c.mustAcquire(c.leader(), fmt.Sprint("a/", i), time.Hour)
	}
	leader := c.leader()
	behind := c.node(c.others(leader.cfg.NodeID)[0])
	c.net.isolate(behind.cfg.NodeID, c.others(behind.cfg.NodeID)...)
	goOn := make(chan struct{})
	c.prepareJoinThrough("n4", leader).hooks.write = func() error {
		c.mu.Lock()
		n := c.nodes["n4"]
		c.mu.Unlock()
		if n != nil && n.raft.Load() != nil && n.raft.Load().LastIndex() > 0 && !underMutex() {
			<-goOn // it has the beginning of the log, and no more
		}
		return nil
	}
	resume := sync.OnceFunc(func() { close(goOn) })
	defer resume()
	n := c.start("n4")
	c.eventually("they have met", func() bool { return n.Err() != nil || behind.network.Addresses.Announced(n.serverID) != "" })
	resume()
	c.votes("n4")
}

// A removal is refused if the rest would lack a quorum, even if a node has only just died. The last node cannot be
// removed.
func TestRemovalThatLosesTheQuorumIsRefused(t *testing.T) {
	simulateInParallel(t, testRemovalThatLosesTheQuorumIsRefused)
}
func testRemovalThatLosesTheQuorumIsRefused(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader := c.leader()
	others := c.others(leader.cfg.NodeID)
	c.kill(others[0])
	refused := func(id, text string) {
		t.Helper()
		var e *lease.Error
		if err := leader.RemoveNode(c.context(), id); !errors.As(err, &e) || !strings.Contains(e.Detail, text) || (e.Code == lease.CodeRefused) != (e.Procedure != "") {
			t.Errorf("%s: %+v", id, err)
		}
	}
	refused(others[1], "would leave no quorum")
	refused("n7", "node n7 is not a member; the members are n1, n2, n3")
	refused("", "letters")
	if err := leader.RemoveNode(c.context(), others[0]); err != nil {
		t.Error(err)
	}
	// The leader transfers leadership before it removes itself.
	if err := leader.RemoveNode(c.context(), leader.cfg.NodeID); err != nil {
		t.Error(err)
	}
	c.ended(leader.cfg.NodeID, "was removed")
	last := c.node(others[1])
	c.eventually("the last one leads", func() bool { return last.leader.current().self && last.Ready() == nil })
	leader = last
	refused(others[1], "the last voter")
	c.mustAcquire(last, "a", time.Minute)
	c.names = []string{others[1]}
}

// Leadership moves to the requested node.
func TestMoveLeaderChoosesTheRequestedNode(t *testing.T) {
	simulateInParallel(t, testMoveLeaderChoosesTheRequestedNode)
}
func testMoveLeaderChoosesTheRequestedNode(t *testing.T) {
	c := startCluster(t, 3, nil)
	for range 2 {
		for _, name := range c.names {
			asked := c.follower()
			if err := asked.MoveLeader(c.context(), name); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if _, now := asked.Names(); now != name {
				t.Errorf("the one that was asked says that %q leads, and not %s", now, name)
			}
			c.eventually(name+" leads", func() bool { return c.node(name).leader.current().self })
		}
	}
	for range 10 {
		before, asked := "", c.follower()
		c.eventually("another one leads", func() bool {
			before = c.leader().cfg.NodeID // a refused transfer may still have moved it
			return asked.MoveLeader(c.context(), "") == nil
		})
		if _, now := asked.Names(); now == "" || now == before {
			t.Errorf("the one that was asked says that %q leads, as %s did before", now, before)
		}
		c.waitReady(c.names...)
	}
	var e *lease.Error
	if err := c.follower().MoveLeader(c.context(), "n9"); !errors.As(err, &e) || e.Code != lease.CodeNotFound {
		t.Error(err)
	}
	alone := startCluster(t, 1, nil)
	if err := alone.node("n1").MoveLeader(c.context(), ""); !errors.As(err, &e) || e.Code != lease.CodeRefused || e.Detail != "no other node can lead now" {
		t.Error(err)
	}
	dead := c.follower().cfg.NodeID
	c.kill(dead)
	if err := c.leader().MoveLeader(c.context(), dead); !errors.As(err, &e) || e.Code != lease.CodeRefused || e.Procedure == "" {
		t.Error(err)
	}
}

// The last two nodes shut down together. One transfers leadership to the other, which is gone before it leads. The
// first still completes its shutdown.
func TestShutdownWhileTheSuccessorStops(t *testing.T) {
	simulateInParallel(t, testShutdownWhileTheSuccessorStops)
}
func testShutdownWhileTheSuccessorStops(t *testing.T) {
	var mute atomic.Value // the node whose messages are dropped
	c := startCluster(t, 3, func(_ int, c *Config) {
		name, dial := c.NodeID, c.Dial
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if mute.Load() == name {
				return nil, errors.New(name + " is mute")
			}
			return dial(ctx, addr)
		}
	})
	leader := c.leader()
	others := c.others(leader.cfg.NodeID)
	c.kill(others[0])
	c.eventually("one can be handed to", func() bool {
		to, ok := leader.successor()
		return ok && to.ID == others[1]
	})
	mute.Store(others[1])
	c.net.sever(leader.cfg.NodeID, others[1])
	leads := leader.leader.current()
	go func() {
		<-leads.changed
		c.net.cut(leader.cfg.NodeID, others[1])
	}()
	ctx := c.context()
	if err := leader.TransferLeadership(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("%v, %v", err, ctx.Err())
	}
}

// A new node becomes a voter even under a load at which its status is always hundreds of entries behind.
func TestJoinerVotesUnderLoad(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testJoinerVotesUnderLoad)
}

func testJoinerVotesUnderLoad(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader := c.leader()
	ctx, stop := context.WithCancel(c.context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for i := range 4 {
		writers.Go(func() {
			time.Sleep(time.Duration(i) * 3 * time.Millisecond) // so that each has its own entries
			for ctx.Err() == nil {
				leader.Next(ctx, lease.NextRequest{Name: fmt.Sprint(i), Count: 1})
				time.Sleep(12 * time.Millisecond)
			}
		})
	}
	c.prepareJoin("n4")
	c.start("n4")
	c.votes("n4")
}

// While one of three nodes is partitioned, the others are replaced, one under its old ID. It returns just as the leader
// dies. The remaining two elect a leader, so it votes for a node that its own configuration lacks.
func TestVoteForANodeOutsideTheConfiguration(t *testing.T) {
	simulateInParallel(t, testVoteForANodeOutsideTheConfiguration)
}
func testVoteForANodeOutsideTheConfiguration(t *testing.T) {
	c := startCluster(t, 3, nil)
	old := c.follower().cfg.NodeID
	rest := c.others(old)
	c.net.isolate(old, rest...)
	join := func(name string) {
		t.Helper()
		c.prepareJoinThrough(name, c.leader())
		c.net.isolate(old, name)
		c.start(name)
		c.votes(name)
	}
	join("n4")
	for i, name := range rest {
		if err := c.leader().RemoveNode(c.context(), name); err != nil {
			t.Fatal(err)
		}
		c.ended(name, "was removed from the cluster")
		if i == 0 {
			join(name)
		}
	}
	back := c.node(rest[0])
	if err := c.leader().MoveLeader(c.context(), "n4"); err != nil {
		t.Fatal(err)
	}
	c.kill("n4")
	c.net.healAll()
	c.eventually("the new node leads", func() bool { return back.leader.current().self && back.Ready() == nil })
	c.waitReady(old)
	c.mustAcquire(c.node(old), "a", time.Minute)
}

// A joining node dies at each step: after it was added but before it knows, when it knows but has no log, and while it
// receives the state. Each restart continues from there.
func TestJoinerDiesAtEachStepAndResumes(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testJoinerDiesAtEachStepAndResumes)
}
func testJoinerDiesAtEachStepAndResumes(t *testing.T) {
	c := startCluster(t, 3, nil)
	for i := range 100 {
		c.mustAcquire(c.leader(), fmt.Sprint("a/", i), time.Hour)
	}
	config := c.prepareJoin("n4")
	ask, lost := config.Join, make(chan struct{})
	config.Join = func(ctx context.Context, j Joiner) (string, error) {
		if _, err := ask(ctx, j); err != nil {
			return "", err
		}
		close(lost)
		<-ctx.Done()
		return "", ctx.Err()
	}
	c.start("n4")
	<-lost
	c.kill("n4")
	c.config("n4").Join = ask
	for _, until := range []func(n *Node) bool{
		func(n *Node) bool { return n.store.Identity().ClusterID != "" },
		func(n *Node) bool { return n.raft.Load() != nil && n.raft.Load().LastIndex() > 0 },
		func(n *Node) bool { return n.store.Identity().Bootstrapped },
	} {
		n := c.start("n4")
		c.eventually("it has got so far", func() bool { return until(n) })
		c.kill("n4")
	}
	c.start("n4")
	c.votes("n4")
	c.waitReady("n4")
	if got := c.leader().members(); len(got) != 4 {
		t.Errorf("%v", got)
	}
	// With a different disk it is a different node, and cannot take the member's place.
	c.kill("n4")
	c.prepareJoin("n4").DataDir += "-new"
	c.start("n4")
	c.ended("n4", "highwater node remove n4")
}

// A node that hears from the leader but cannot dial it reports that, although its log is complete.
func TestLeaderIsNotReached(t *testing.T) { simulateInParallel(t, testLeaderIsNotReached) }
func testLeaderIsNotReached(t *testing.T) {
	c := startCluster(t, 3, nil)
	c.prepareJoin("n4").Dial = func(context.Context, string) (net.Conn, error) { return nil, errors.New("a firewall") }
	n := c.start("n4")
	c.eventually("n4 says why it is not ready", func() bool {
		err := n.Ready()
		return err != nil && strings.Contains(err.Error(), "is unreachable: a firewall")
	})
}

// An idle cluster reports no lag, although its last entries are membership changes.
func TestNoLagAfterAChangeOfMembers(t *testing.T) {
	simulateInParallel(t, testNoLagAfterAChangeOfMembers)
}
func testNoLagAfterAChangeOfMembers(t *testing.T) {
	c := startCluster(t, 3, func(_ int, config *Config) { config.AutoFloor = true })
	c.prepareJoinThrough("n4", c.leader())
	c.start("n4")
	c.votes("n4")
	for _, name := range c.names {
		c.eventually(name+" sees no lag", func() bool {
			return !slices.ContainsFunc(c.node(name).Status().Nodes, func(n NodeStatus) bool { return !n.Healthy || n.Reason != "" || n.Lag != 0 })
		})
	}
}
