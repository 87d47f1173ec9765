package cluster

import (
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// statusOf returns what a node reports to its peers.
func statusOf(n *Node) (s peer.Status) {
	n.addStatus(&s)
	return s
}

// A node that is started with --join to another cluster exits with a remedy. The flag is harmless if it names its own.
func TestStateOfAnotherCluster(t *testing.T) { simulateInParallel(t, testStateOfAnotherCluster) }
func testStateOfAnotherCluster(t *testing.T) {
	const floor = lease.MaxToken / 2
	c := startCluster(t, 1, func(_ int, config *Config) { config.AutoFloor, config.TokenFloor = false, floor })
	own := c.node("n1").store.Identity().ClusterID
	var n1 *Node
	var last lease.Token
	for _, id := range []string{own, "another"} {
		c.kill("n1")
		answers := make(chan error, 2)
		answers <- errors.New("not there yet")
		answers <- nil
		c.config("n1").Joined = func(context.Context) (string, error) { return id, <-answers }
		n1 = c.start("n1")
		if id == own {
			c.eventually("it has asked", func() bool { return len(answers) == 0 })
			c.waitReady("n1")
			if got := n1.splitBrain.rejoinSteps(n1.machine); strings.Contains(got, "snapshot restore") {
				t.Errorf("it has issued nothing, and says: %s", got)
			}
			last = c.mustAcquire(n1, "a", time.Minute).Token
		}
	}
	c.ended("n1", "belongs to single-node cluster "+own+", not another")
	// The other cluster must continue above every token in this node's log.
	above := regexp.MustCompile(`--token-floor (\d+)`).FindStringSubmatch(hint.Of(n1.Err()))
	if above == nil {
		t.Fatal(n1.Err())
	}
	if n, err := strconv.ParseInt(above[1], 10, 64); err != nil || lease.Token(n) < last || n > int64(floor)+1<<30 {
		t.Errorf("--token-floor %s, after token %d", above[1], last)
	}
}

// A member with another cluster's state gets no vote.
func TestMemberOfAnotherCluster(t *testing.T) { simulateInParallel(t, testMemberOfAnotherCluster) }
func testMemberOfAnotherCluster(t *testing.T) {
	// The test needs the same leader throughout, even on a busy machine.
	c := startCluster(t, 3, func(_ int, config *Config) { config.RaftTimeout = 2 * time.Second })
	leader := c.leader()
	config := c.prepareJoin("n4")
	config.Join, config.InitialCluster = nil, "n4="+config.ClusterAdvertise
	instance := c.start("n4").store.Identity().Instance
	c.waitReady("n4")
	c.kill("n4")
	if _, err := leader.AddMember(c.context(), Joiner{ID: "n4", Instance: instance, ClusterAddr: config.ClusterAdvertise}); err != nil {
		t.Fatal(err)
	}
	c.start("n4")
	c.eventually("the leader says what n4 is", func() bool {
		return slices.ContainsFunc(leader.Status().Nodes, func(n NodeStatus) bool {
			return n.ID == "n4" && !n.Healthy && strings.Contains(n.Reason, "another cluster")
		})
	})
	leader.changing <- struct{}{}
	rounds := map[raft.ServerID]int{}
	for range promoteRounds {
		leader.membership.promote(rounds)
	}
	<-leader.changing
	if slices.ContainsFunc(leader.members(), func(m member.Member) bool { return m.ID == "n4" && m.Voter }) {
		t.Error("it votes")
	}
	c.kill("n4")
}

// The leader also reports a node that has only the member's name and address.
func TestMemberReplacedByAnother(t *testing.T) { simulateInParallel(t, testMemberReplacedByAnother) }
func testMemberReplacedByAnother(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader, name := c.leader(), c.follower().cfg.NodeID
	c.kill(name)
	config := c.config(name)
	config.DataDir, config.InitialCluster = t.TempDir(), name+"="+config.ClusterAdvertise
	c.net.isolate(name, c.others(name)...) // it would not form a cluster while they can reach it
	other := c.start(name)
	c.waitReady(name)
	c.net.healAll()
	want := "it belongs to another cluster, " + other.store.Identity().ClusterID
	c.eventually("the leader says so", func() bool {
		return slices.ContainsFunc(leader.Status().Nodes, func(n NodeStatus) bool { return n.ID == name && !n.Healthy && n.Reason == want })
	})
	c.kill(name)
}

// grownCluster starts n1 alone, and lets n2 and n3 join it.
func grownCluster(t *testing.T) *testCluster {
	c := startCluster(t, 1, nil)
	for _, name := range []string{"n2", "n3"} {
		c.prepareJoinThrough(name, c.node("n1"))
		c.start(name)
		c.votes(name)
	}
	return c
}

// A cluster was grown from one node, whose --initial-cluster still lists only itself. With an empty disk it has no peer
// to ask, and learns of its cluster when a member dials it.
func TestEmptyFounderOfAGrownCluster(t *testing.T) {
	simulateInParallel(t, testEmptyFounderOfAGrownCluster)
}
func testEmptyFounderOfAGrownCluster(t *testing.T) {
	c := grownCluster(t)
	if healthy, warned := c.node("n1").health(); !healthy || !strings.Contains(warned, "its --initial-cluster lists 1 of 3 members") {
		t.Errorf("n1: %v, %q", healthy, warned)
	}
	c.kill("n1")
	c.config("n1").DataDir = t.TempDir()
	c.start("n1")
	c.ended("n1", "knows n1 with another data directory")
	// It does not form a cluster after its removal either, when no member dials it.
	if err := c.leader().RemoveNode(c.context(), "n1"); err != nil {
		t.Fatal(err)
	}
	c.start("n1")
	c.ended("n1", "knows n1 with another data directory")
	// Even if it had formed one, the nodes that once joined through it would stay in theirs.
	c.kill("n2")
	c.config("n2").Joined = func(context.Context) (string, error) { return "another", nil }
	decided := c.awaitLine("n2", "--join leads to another cluster; staying")
	c.start("n2")
	decided()
	c.waitReady("n2")
	through := c.leader()
	c.config("n1").InitialCluster = ""
	c.config("n1").Join = func(ctx context.Context, j Joiner) (string, error) { return through.AddMember(ctx, j) }
	c.names = append(c.names, "n1")
	c.start("n1")
	c.votes("n1")
	if err := c.node("n2").Err(); err != nil {
		t.Error(err)
	}
}

// The three founders still list each other, but two were removed and all have empty disks. They do not form a second
// cluster while the later members run the first.
func TestEmptyFoundersFormNoSecondCluster(t *testing.T) {
	simulateInParallel(t, testEmptyFoundersFormNoSecondCluster)
}
func testEmptyFoundersFormNoSecondCluster(t *testing.T) {
	c := startCluster(t, 3, nil)
	for _, name := range []string{"n4", "n5"} {
		c.prepareJoin(name)
		c.start(name)
		c.votes(name)
	}
	listed := []string{"n1", "n2", "n3"}
	for _, name := range listed[1:] {
		c.mustRemove(name)
		c.ended(name, "was removed from the cluster")
	}
	c.eventually("n1 warns about its list", func() bool { // the last removal can commit without n1
		_, warned := c.node("n1").health()
		return strings.Contains(warned, "its --initial-cluster lists 1 of 3 members")
	})
	c.kill("n1")
	for _, name := range listed {
		c.config(name).DataDir = t.TempDir()
		c.start(name)
	}
	for range 2 { // also after a restart
		c.ended("n1", "knows n1 with another data directory")
		c.start("n1")
	}
	for _, name := range listed {
		if n := c.node(name); n.raft.Load() != nil {
			t.Errorf("%s is of cluster %s", name, n.store.Identity().ClusterID)
		}
		c.kill(name)
	}
	c.names = []string{"n4", "n5"}
	c.mustAcquire(c.node("n4"), "a", time.Minute)
}

// A second disk is replaced. The node that joined since does not know the founders, but dials the empty node.
func TestEmptyFounderExitsWhenALaterMemberDialsIt(t *testing.T) {
	simulateInParallel(t, testEmptyFounderExitsWhenALaterMemberDialsIt)
}
func testEmptyFounderExitsWhenALaterMemberDialsIt(t *testing.T) {
	c := startCluster(t, 3, nil)
	list := c.config("n3").InitialCluster
	c.kill("n1")
	through := c.node("n2")
	c.mustRemove("n1")
	c.prepareJoinThrough("n1", through).ClusterAdvertise = strings.Split(strings.Split(list, ",")[0], "=")[1]
	c.config("n1").ClusterListener.Close()
	c.config("n1").ClusterListener, c.config("n1").ClusterListen = nil, c.config("n1").ClusterAdvertise
	c.start("n1")
	c.votes("n1")
	c.kill("n3")
	c.config("n3").DataDir = t.TempDir()
	c.start("n3")
	c.ended("n3", "knows n3 with another data directory")
}

// awaitLine returns a function that waits until a node, started later, logs a line with the given prefix.
func (c *testCluster) awaitLine(name, begins string) func() {
	line := awaitedLine{begins, make(chan struct{}, 1)}
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard})
	logger.RegisterSink(line)
	c.config(name).Logger = logger
	return func() {
		c.Helper()
		n := c.node(name)
		select {
		case <-line.logged:
		case <-n.Done():
			c.Fatal(n.Err())
		case <-c.context().Done():
			c.Fatalf("%s has not said: %s", name, begins)
		}
	}
}

// awaitedLine is a log sink that watches for one line.
type awaitedLine struct {
	begins string
	logged chan struct{} // buffered
}

func (l awaitedLine) Accept(_ string, _ hclog.Level, text string, _ ...any) {
	if strings.HasPrefix(text, l.begins) {
		select {
		case l.logged <- struct{}{}:
		default:
		}
	}
}

// secondCluster returns a cluster that was grown from n1 and is down, after n1 has formed another on an empty disk. It
// also returns n1's old data directory.
func secondCluster(t *testing.T) (c *testCluster, n1 *Node, old string) {
	c = grownCluster(t)
	c.stopAll()
	config := c.config("n1")
	old, config.DataDir = config.DataDir, t.TempDir()
	config.InitialCluster = strings.Replace(config.InitialCluster, "127.0.0.1", "localhost", 1) // the same
	n1 = c.start("n1")
	c.waitReady("n1")
	return c, n1, old
}

// A cluster that was grown from one node loses power, and that node's disk is replaced. It starts first, is dialled by
// no member, and forms a new cluster. That accepts no writes while the old one works, whichever node leads it.
func TestEmptyFounderStartsBeforeItsCluster(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testEmptyFounderStartsBeforeItsCluster)
}
func testEmptyFounderStartsBeforeItsCluster(t *testing.T) {
	c, n1, _ := secondCluster(t)
	// By then another node has joined it, and leads.
	c.prepareJoinThrough("n4", n1)
	c.start("n4")
	c.eventually("n4 votes", func() bool {
		return slices.ContainsFunc(n1.membership.committed().Members, func(m member.Member) bool { return m.ID == "n4" && m.Voter })
	})
	if err := n1.MoveLeader(c.context(), "n4"); err != nil {
		t.Fatal(err)
	}
	c.mustAcquire(n1, "a", time.Hour)
	refused := func() bool {
		_, err := n1.Acquire(c.context(), acquire("b", "n1", time.Second))
		return err != nil && strings.Contains(err.Error(), "split brain")
	}
	// A remnant without a quorum does not stop the new cluster. It does not exit either, although the node it joined
	// through is now in the new cluster: it may have the only good data.
	c.config("n2").Joined = func(context.Context) (string, error) { return n1.store.Identity().ClusterID, nil }
	stays := c.awaitLine("n2", "--join leads to a member that formed a new cluster")
	if n2 := c.start("n2"); statusOf(n2).IsLeader() {
		t.Error("n2 counts as a leader")
	}
	stays()
	c.start("n3")
	c.waitReady("n2", "n3")
	if n2, n3 := c.node("n2"), c.node("n3"); statusOf(n2).IsLeader() == statusOf(n3).IsLeader() {
		t.Error("not one of n2 and n3 counts as the leader")
	}
	c.eventually("the second cluster takes no requests", refused)
	if _, _, err := n1.GetLease(c.context(), "a", true); err != nil {
		t.Errorf("it does not say what it has granted: %v", err)
	}
	// Reads and backups are served by the old cluster.
	if l, _, err := n1.GetLease(c.context(), "b", false); !errors.Is(err, lease.ErrNoLeader) {
		t.Errorf("it says %v, %v of what it cannot know", l, err)
	}
	if err := n1.Backup(c.context(), io.Discard, false); !errors.Is(err, lease.ErrNoLeader) {
		t.Errorf("it makes a backup: %v", err)
	}
	c.mustAcquire(c.node("n2"), "b", time.Hour)
	// Joining it or removing n1 is refused, because it would then resume. The old members keep dialling n1.
	if _, err := n1.AddMember(c.context(), Joiner{ID: "n5", Instance: member.NewInstance(), ClusterAddr: "127.0.0.1:1"}); err == nil || !strings.Contains(err.Error(), "split brain") {
		t.Errorf("n5 is let in: %v", err)
	}
	if err := n1.RemoveNode(c.context(), "n1"); err == nil || !strings.Contains(err.Error(), "split brain") {
		t.Errorf("n1 is removed: %v", err)
	}
	if err := c.node("n2").RemoveNode(c.context(), "n1"); err == nil || !strings.Contains(err.Error(), "is running in another cluster") {
		t.Errorf("n1 is removed: %v", err)
	}
	// An operator can let the second cluster resume.
	c.kill("n2")
	c.kill("n3")
	c.kill("n1")
	c.kill("n4")
	n1 = c.start("n1")
	c.start("n4")
	c.waitReady("n1", "n4")
	c.mustAcquire(n1, "c", time.Hour)
}

// It accepts no writes under any leader, even without the node that is dialled and after the others restart.
func TestSecondClusterStaysStopped(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testSecondClusterStaysStopped)
}
func testSecondClusterStaysStopped(t *testing.T) {
	c, n1, old := secondCluster(t)
	for _, name := range []string{"n4", "n5"} {
		c.prepareJoinThrough(name, n1)
		c.start(name)
		c.eventually(name+" votes", func() bool {
			return slices.ContainsFunc(n1.membership.committed().Members, func(m member.Member) bool { return m.ID == name && m.Voter })
		})
	}
	second := c.leader()
	late := statusOf(second)
	c.start("n2")
	c.start("n3")
	c.waitReady("n2", "n3")
	for _, n := range []*Node{c.node("n2"), c.node("n3")} {
		if n.splitBrain.yieldsTo(late) || statusOf(n).IsLeader() && !second.splitBrain.yieldsTo(statusOf(n)) {
			t.Error("the older cluster gives way")
		}
	}
	stopped := func(names ...string) {
		t.Helper()
		c.eventually("all know", func() bool {
			return !slices.ContainsFunc(names, func(name string) bool {
				return c.node(name).splitBrain.refusal() == nil || !c.node(name).leader.current().known()
			})
		})
		for _, name := range names {
			if l, err := c.node(name).Acquire(c.context(), acquire("a", "n1", time.Hour)); err == nil {
				t.Errorf("it has granted %v", l)
			}
		}
	}
	stopped("n1", "n4", "n5")
	c.kill("n1")
	for _, name := range []string{"n4", "n5"} {
		c.kill(name)
		c.config(name).hooks.yieldWindow = time.Nanosecond // as if it were old by then
		c.start(name)
		stopped("n4", "n5")
	}
	// The original disk is back. The old cluster no longer misses a member, and the new one's attempts to dial n1 have
	// no effect.
	c.config("n1").DataDir = old
	back := time.Now()
	n1 = c.start("n1")
	c.waitReady("n1")
	c.eventually("they see it", func() bool {
		return c.node("n4").splitBrain.last.Load().at.After(back) && c.node("n5").splitBrain.last.Load().at.After(back)
	})
	stopped("n4", "n5")
	for _, name := range []string{"n4", "n5"} {
		if n1.splitBrain.yieldsTo(statusOf(c.node(name))) {
			t.Errorf("the older cluster gives way to %s", name)
		}
	}
	c.mustAcquire(n1, "a", time.Hour)
	c.kill("n4")
	c.kill("n5")
}
