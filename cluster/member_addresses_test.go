// Raft itself races on a member's address (v1.7.3, raft.go:624 against replication.go:660).
//go:build !race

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
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
)

// A node that restarts at a new address reports it to the leader, which can no longer dial it. This also works if that
// node must lead next.
func TestNewAddressIsReportedToTheLeader(t *testing.T) {
	simulateInParallel(t, testNewAddressIsReportedToTheLeader)
}
func testNewAddressIsReportedToTheLeader(t *testing.T) {
	c := startCluster(t, 3, nil)
	for _, leaderDies := range []bool{false, true, true} {
		moved, leader := c.follower().cfg.NodeID, c.leader().cfg.NodeID
		c.kill(moved)
		if leaderDies {
			c.kill(leader)
		}
		addr := c.move(moved)
		c.start(moved)
		c.waitReady(moved)
		if l, err := c.follower().Acquire(c.context(), acquire(addr, moved, time.Minute)); err != nil {
			t.Errorf("%+v, %v", l, err)
		}
		if leaderDies {
			c.start(leader)
			c.waitReady(leader)
		}
		c.eventually("all know the address", func() bool {
			return !slices.ContainsFunc(c.running(), func(n *Node) bool {
				return !slices.ContainsFunc(n.members(), func(m member.Member) bool { return m.ID == moved && m.ClusterAddr == addr })
			})
		})
	}
}

// The leader's first check of a member's new address fails. The member hears from the leader, so it has no reason to
// report the address again, and the leader must retry.
func TestNewAddressIsTriedAgain(t *testing.T) { simulateInParallel(t, testNewAddressIsTriedAgain) }
func testNewAddressIsTriedAgain(t *testing.T) {
	var refuse atomic.Pointer[string] // refuse status requests to this address
	var refused atomic.Int64
	c := startCluster(t, 3, func(_ int, config *Config) {
		dial := config.Dial
		config.Dial = func(ctx context.Context, to string) (net.Conn, error) {
			conn, err := dial(ctx, to)
			return refusingConn{conn, func(kind byte) bool {
				if at := refuse.Load(); kind != 'S' || at == nil || *at != to {
					return false
				}
				refused.Add(1)
				return true
			}}, err
		}
	})
	moved := c.follower().cfg.NodeID
	c.kill(moved)
	addr := c.move(moved)
	refuse.Store(&addr)
	c.start(moved)
	c.waitReady(moved)
	before := refused.Load()
	c.eventually("the leader has tried, or has forgotten the address", func() bool {
		return refused.Load() > before || c.leader().network.Addresses.Announced(c.node(moved).serverID) == ""
	})
	refuse.Store(nil)
	c.eventually("the address is in the configuration", func() bool {
		return slices.ContainsFunc(c.leader().members(), func(m member.Member) bool { return m.ID == moved && m.ClusterAddr == addr })
	})
}

// refusingConn breaks connections of some kinds during their handshake.
type refusingConn struct {
	net.Conn
	refuse func(byte) bool
}

func (c refusingConn) Write(b []byte) (int, error) {
	if len(b) > 3 && string(b[:2]) == "HW" && c.refuse(byte(b[3])) {
		return 0, errors.New("refused by the test")
	}
	return c.Conn.Write(b)
}

// All nodes move at once, to addresses that no name resolves to. They find each other through --initial-cluster, and do
// not need it afterwards.
func TestAllAddressesChange(t *testing.T) { simulateInParallel(t, testAllAddressesChange) }
func testAllAddressesChange(t *testing.T) {
	c := startCluster(t, 3, nil)
	first := c.mustAcquire(c.leader(), "a", time.Minute)
	c.stopAll()
	var listed []string
	for _, name := range c.names {
		listed = append(listed, name+"="+c.move(name))
	}
	for _, list := range []string{strings.Join(listed, ","), ""} {
		for _, name := range c.names {
			c.config(name).InitialCluster = list
			c.start(name)
		}
		c.waitReady(c.names...)
		if l, _, err := c.follower().GetLease(c.context(), "a", true); err != nil || l.Token != first.Token {
			t.Errorf("%+v, %v", l, err)
		}
		c.eventually("the addresses are in the configuration", func() bool {
			return !slices.ContainsFunc(c.leader().members(), func(m member.Member) bool { return !slices.Contains(listed, m.ID+"="+m.ClusterAddr) })
		})
		c.stopAll()
	}
}

// A node remembers another's former address, and only its own --initial-cluster has the current one. The third node is
// down.
func TestInitialClusterOverridesAnOutdatedAddress(t *testing.T) {
	simulateInParallel(t, testInitialClusterOverridesAnOutdatedAddress)
}
func testInitialClusterOverridesAnOutdatedAddress(t *testing.T) {
	c := startCluster(t, 3, nil)
	first := c.mustAcquire(c.leader(), "a", time.Minute)
	moved, knows := c.names[0], c.names[1]
	id, old := c.node(moved).serverID, c.config(moved).ClusterAdvertise
	c.stopAll()
	list := knows + "=" + c.move(knows) + "," + moved + "=" + c.move(moved)
	c.config(knows).InitialCluster = list
	c.start(knows).network.Addresses.Learn(id, old)
	c.start(moved)
	c.waitReady(knows, moved)
	if l, _, err := c.node(moved).GetLease(c.context(), "a", true); err != nil || l.Token != first.Token {
		t.Errorf("%+v, %v", l, err)
	}
	c.eventually("the addresses are in the configuration", func() bool {
		return !slices.ContainsFunc(c.leader().members(), func(m member.Member) bool {
			return m.ID != c.names[2] && !strings.Contains(list, m.ID+"="+m.ClusterAddr)
		})
	})
}

// The nodes restart with each other's addresses, as DHCP can cause after a power cut. Each address leads to the wrong
// member.
func TestNodesRestartWithEachOthersAddresses(t *testing.T) {
	simulateInParallel(t, testNodesRestartWithEachOthersAddresses)
}
func testNodesRestartWithEachOthersAddresses(t *testing.T) {
	c := startCluster(t, 3, nil)
	first := c.mustAcquire(c.leader(), "a", time.Minute)
	var before []string
	for _, name := range c.names {
		before = append(before, c.config(name).ClusterAdvertise)
	}
	c.stopAll()
	var listed []string
	for i, name := range c.names {
		listed = append(listed, name+"="+c.moveTo(name, before[(i+1)%len(before)]))
	}
	for _, name := range c.names {
		c.config(name).InitialCluster = strings.Join(listed, ",")
		c.start(name)
	}
	c.waitReady(c.names...)
	if l, _, err := c.follower().GetLease(c.context(), "a", true); err != nil || l.Token != first.Token {
		t.Errorf("%+v, %v", l, err)
	}
	c.eventually("the addresses are in the configuration", func() bool {
		return !slices.ContainsFunc(c.leader().members(), func(m member.Member) bool { return !slices.Contains(listed, m.ID+"="+m.ClusterAddr) })
	})
}

// Two nodes have swapped addresses, and both follow the leader before it corrects the first. The second then has no
// reason to report its address again.
func TestSwappedAddressesOfFollowers(t *testing.T) {
	simulateInParallel(t, testSwappedAddressesOfFollowers)
}
func testSwappedAddressesOfFollowers(t *testing.T) {
	c := startCluster(t, 5, nil)
	swapped := c.others(c.leader().cfg.NodeID)[:2]
	addrs := []string{c.config(swapped[1]).ClusterAdvertise, c.config(swapped[0]).ClusterAdvertise}
	for _, name := range swapped {
		c.kill(name)
	}
	for _, n := range c.running() {
		n.changing <- struct{}{} // blocks membership changes on any leader
	}
	for i, name := range swapped {
		c.moveTo(name, addrs[i])
		c.start(name).changing <- struct{}{}
	}
	c.waitReady(c.names...)
	for _, n := range c.running() {
		<-n.changing
	}
	c.eventually("the addresses are in the configuration", func() bool {
		return !slices.ContainsFunc(c.leader().members(), func(m member.Member) bool { return m.ClusterAddr != c.config(m.ID).ClusterAdvertise })
	})
}

// A wrong address is not adopted even if it leads to the node, and does not block another node's change.
func TestWrongAddressIsNotAdopted(t *testing.T) { simulateInParallel(t, testWrongAddressIsNotAdopted) }
func testWrongAddressIsNotAdopted(t *testing.T) {
	c := startCluster(t, 3, nil)
	wrong := "n1" // the first to be checked
	c.kill(wrong)
	right := c.config(wrong).ClusterAdvertise
	c.config(wrong).ClusterAdvertise = "127.0.0.1:1" // nothing responds there
	c.start(wrong)
	c.waitReady(wrong)
	if err := c.leader().MoveLeader(c.context(), wrong); err != nil {
		t.Fatal(err)
	}
	moved := c.others(wrong)[0]
	c.kill(moved)
	addr := c.move(moved)
	c.start(moved)
	has := func(name, addr string) bool {
		return slices.ContainsFunc(c.leader().members(), func(m member.Member) bool { return m.ID == name && m.ClusterAddr == addr })
	}
	c.eventually("the other one has its address", func() bool { return has(moved, addr) })
	if !has(wrong, right) {
		t.Errorf("%v", c.leader().members())
	}

	_, port, _ := net.SplitHostPort(addr)
	leader, id := c.leader(), c.node(moved).serverID
	leader.network.Addresses.Learn(id, "localhost:"+port)
	c.eventually("it was asked", func() bool {
		return leader.network.Addresses.Announced(id) != "localhost:"+port || has(moved, "localhost:"+port)
	})
	if !has(moved, addr) {
		t.Errorf("%v", leader.members())
	}
}

// move gives a stopped node a new address.
func (c *testCluster) move(name string) string {
	c.Helper()
	return c.moveTo(name, "")
}

func (c *testCluster) moveTo(name, to string) string {
	c.Helper()
	l := c.net.listen(name, to)
	addr := l.Addr().String()
	config := c.config(name)
	config.ClusterListener, config.ClusterListen, config.ClusterAdvertise = l, addr, addr
	return addr
}

// A node that has moved but still advertises its old address reports that itself, because no other node can know.
func TestOutdatedAdvertisedAddressIsReported(t *testing.T) {
	simulateInParallel(t, testOutdatedAdvertisedAddressIsReported)
}
func testOutdatedAdvertisedAddressIsReported(t *testing.T) {
	c := startCluster(t, 3, nil)
	name := c.follower().cfg.NodeID
	old := c.config(name).ClusterAdvertise
	c.kill(name)
	addr := c.move(name)
	c.config(name).ClusterAdvertise = old
	n := c.start(name)
	c.eventually("it says why nobody finds it", func() bool {
		return strings.Contains(fmt.Sprint(n.Ready()), "unreachable at its --cluster-advertise, "+old)
	})
	c.kill(name)
	c.config(name).ClusterAdvertise = addr
	c.start(name)
	c.waitReady(name)
}

// Two nodes have swapped addresses, and every --initial-cluster is outdated. Each finds the other at its own entry, and
// reports where it listens.
func TestOldListAfterASwap(t *testing.T) { simulateInParallel(t, testOldListAfterASwap) }
func testOldListAfterASwap(t *testing.T) {
	for _, started := range []int{3, 2} { // they find each other without a third node
		c := startCluster(t, 3, nil)
		addrs := []string{c.config("n2").ClusterAdvertise, c.config("n1").ClusterAdvertise}
		c.stopAll()
		for i, name := range []string{"n1", "n2"} {
			c.moveTo(name, addrs[i])
			c.config(name).ClusterAdvertise = ""
		}
		for _, name := range c.names[:started] {
			c.start(name)
		}
		c.waitReady(c.names[:started]...)
		c.eventually("the addresses are in the configuration", func() bool {
			members := c.leader().members()
			return members[0].ClusterAddr == addrs[0] && members[1].ClusterAddr == addrs[1]
		})
		if started == 3 {
			c.kill("n3")
			c.waitReady("n1", "n2")
		}
		c.mustAcquire(c.node("n1"), "a", time.Minute)
	}
}

// The third node was down during the swap, has moved too, and knows only the old addresses.
func TestMovedWhileOthersSwapped(t *testing.T) { simulateInParallel(t, testMovedWhileOthersSwapped) }
func testMovedWhileOthersSwapped(t *testing.T) {
	c := startCluster(t, 3, nil)
	addrs := []string{c.config("n2").ClusterAdvertise, c.config("n1").ClusterAdvertise}
	c.stopAll()
	c.move("n3")
	for i, name := range c.names[:2] {
		c.moveTo(name, addrs[i])
	}
	c.start("n1")
	c.start("n2")
	c.waitReady("n1", "n2")
	c.start("n3")
	c.waitReady(c.names...)
}

// A node whose --cluster-advertise leads to another node reports that, even as a follower.
func TestAdvertisingAnotherNodeIsReported(t *testing.T) {
	simulateInParallel(t, testAdvertisingAnotherNodeIsReported)
}
func testAdvertisingAnotherNodeIsReported(t *testing.T) {
	c := startCluster(t, 3, nil)
	name := c.follower().cfg.NodeID
	wrong := c.config(c.others(name)[0]).ClusterAdvertise
	c.kill(name)
	c.config(name).ClusterAdvertise = wrong
	c.start(name)
	c.waitReady(name)
	c.eventually("all say why", func() bool {
		return !slices.ContainsFunc(c.running(), func(n *Node) bool {
			return !slices.ContainsFunc(n.Status().Nodes, func(s NodeStatus) bool {
				return s.ID == name && !s.Healthy && strings.Contains(s.Reason, "another node responds at its --cluster-advertise, "+wrong)
			})
		})
	})
}

// A node with state takes another's former address, which is still in its --initial-cluster.
func TestFormerAddressIsListedTwice(t *testing.T) {
	simulateInParallel(t, testFormerAddressIsListedTwice)
}
func testFormerAddressIsListedTwice(t *testing.T) {
	c := startCluster(t, 3, nil)
	first, second := c.names[0], c.names[1]
	old := c.config(first).ClusterAdvertise
	c.kill(first)
	c.move(first)
	c.start(first)
	c.waitReady(first)
	c.kill(second)
	c.moveTo(second, old)
	c.config(second).InitialCluster = first + "=" + old + "," + second + "=" + old
	c.start(second)
	c.waitReady(second)
	c.eventually("the address is in the configuration", func() bool {
		return slices.ContainsFunc(c.leader().members(), func(m member.Member) bool { return m.ID == second && m.ClusterAddr == old })
	})
}

// copyOf copies a stopped node's data directory, for a process on another port.
func (c *testCluster) copyOf(name string) Config {
	c.Helper()
	copied := *c.config(name)
	dir := filepath.Join(c.TempDir(), "copy")
	if err := os.CopyFS(dir, os.DirFS(copied.DataDir)); err != nil {
		c.Fatal(err)
	}
	copied.DataDir, copied.ClusterListener = dir, c.net.listen(name, "")
	return copied
}

// exitsAsCopy starts a process on a copy, and waits until it has exited with the reason.
func (c *testCluster) exitsAsCopy(copied Config, meanwhile func(*Node)) {
	c.Helper()
	n := c.openStray(copied)
	defer n.Close(context.Background())
	meanwhile(n)
	select {
	case <-n.Done():
		if !strings.Contains(n.Err().Error(), "this data directory is a copy") {
			c.Error(n.Err())
		}
	case <-c.context().Done():
		c.Fatal("the copy still runs")
	}
}

// A copy of a member's data directory that runs at another address exits with the reason, and does not replace the
// member.
func TestCopyOfAMemberExitsAndDoesNotReplaceIt(t *testing.T) {
	simulateInParallel(t, testCopyOfAMemberExitsAndDoesNotReplaceIt)
}
func testCopyOfAMemberExitsAndDoesNotReplaceIt(t *testing.T) {
	for _, nodes := range []int{1, 3} { // in a cluster of one, both lead
		c := startCluster(t, nodes, nil)
		name := "n1"
		if nodes > 1 {
			name = c.follower().cfg.NodeID
		}
		c.kill(name)
		copied := c.copyOf(name)
		copied.ClusterAdvertise = copied.ClusterListener.Addr().String()
		if nodes > 1 {
			c.start(name)
		}
		c.exitsAsCopy(copied, func(n *Node) {
			if nodes == 1 {
				n.changing <- struct{}{} // otherwise it looks exactly like a move
				c.eventually("the copy leads", func() bool { return n.leader.current().self })
				c.start(name)
			}
		})
		c.waitReady(name)
		addr := c.config(name).ClusterAdvertise
		if !slices.ContainsFunc(c.leader().members(), func(m member.Member) bool { return m.ID == name && m.ClusterAddr == addr }) {
			t.Errorf("%+v", c.leader().members())
		}
	}
}

// A copy that started first has moved the node. The original exits, even if the leader is that copy, which it never
// contacts.
func TestOriginalOfANodeThatMoved(t *testing.T) { simulateInParallel(t, testOriginalOfANodeThatMoved) }
func testOriginalOfANodeThatMoved(t *testing.T) {
	c := startCluster(t, 3, nil)
	name := c.follower().cfg.NodeID
	c.kill(name)
	copied := c.copyOf(name)
	copied.ClusterAdvertise = copied.ClusterListener.Addr().String()
	n := c.openStray(copied)
	c.eventually("it has moved", func() bool {
		return slices.ContainsFunc(c.leader().members(), func(m member.Member) bool { return m.ID == name && m.ClusterAddr == copied.ClusterAdvertise })
	})
	c.eventually("it leads", func() bool {
		for _, o := range c.running() {
			if o.leader.current().self {
				_ = o.moveLeader(c.context(), name, operator)
			}
		}
		return n.leader.current().self
	})
	c.start(name)
	c.ended(name, "this data directory is a copy")
	// The others have repeated their handshakes, and may have held an election.
	c.eventually("the copy goes on", func() bool { return n.Ready() == nil })
}

// A copy that advertises the member's own address also exits, even if it started first and no other node can tell it.
func TestCopyWithUnchangedFlags(t *testing.T) { simulateInParallel(t, testCopyWithUnchangedFlags) }
func testCopyWithUnchangedFlags(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		c := startCluster(t, nodes, nil)
		c.kill("n1")
		copied := c.copyOf("n1")
		if nodes == 1 {
			c.start("n1")
			c.exitsAsCopy(copied, func(*Node) {})
		} else {
			c.exitsAsCopy(copied, func(*Node) { c.start("n1") })
		}
		c.waitReady("n1")
	}
}
