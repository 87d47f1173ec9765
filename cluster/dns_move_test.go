package cluster

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/cluster/internal/storage"
)

// readyAfterMove is how soon a node must be ready at an address that DNS does not have.
const readyAfterMove = 5 * time.Second

// podCluster has nodes with names that always resolve to their first IP addresses, 10.0.0.1 and up.
type podCluster struct {
	*testCluster
	dns   nameServer
	dials sync.Map // the addresses that were dialed
}

func firstIP(name string) string { return "10.0.0." + strings.TrimPrefix(name, "n") }

func startPods(t *testing.T, nodes int) *podCluster {
	p := &podCluster{}
	p.testCluster = configureCluster(t, nodes, func(i int, c *Config) {
		defaultTimeouts(i, c)
		usePodNames(c)
		dial := c.Dial
		c.hooks.lookup = p.dns.lookup
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			p.dials.Store(addr, true)
			return dial(ctx, addr)
		}
	})
	for _, name := range p.names {
		p.place(name, firstIP(name))
		p.dns.publish(name+".test", firstIP(name), 0, false)
	}
	p.startAll()
	p.waitReady(p.names...)
	p.awaitLastIPs()
	return p
}

// remove stops a node, and makes its address silent.
func (p *podCluster) remove(name string) {
	p.kill(name)
	p.sim.network.Abandon(p.config(name).ClusterListen)
}

// startAt starts nodes at new IP addresses, and requires that they are ready in time, under their names.
func (p *podCluster) startAt(ips map[string]string) {
	p.Helper()
	began := time.Now()
	for name, ip := range ips {
		p.place(name, ip)
		p.start(name)
	}
	for name := range ips {
		p.waitReady(name)
		p.mustAcquire(p.node(name), "through "+ips[name], time.Minute)
	}
	if took := time.Since(began); took > readyAfterMove {
		p.Errorf("nodes at %v served after %v, want at most %v", ips, took, readyAfterMove)
	}
	for _, m := range p.leader().members() {
		if m.ClusterAddr != podAddr(m.ID) {
			p.Errorf("member %s has the address %s, want %s", m.ID, m.ClusterAddr, podAddr(m.ID))
		}
	}
}

func (p *podCluster) wasDialed(ip string) bool {
	_, dialed := p.dials.Load(net.JoinHostPort(ip, podPort))
	return dialed
}

// wantLastIP requires that the other running nodes have stored ip as the last address of a node.
func (p *podCluster) wantLastIP(name, ip string) {
	p.Helper()
	for _, n := range p.running() {
		got := storage.ReadNote[map[string]string](n.store, storage.NoteLastIPs)[podAddr(name)]
		if n.cfg.NodeID != name && got != ip {
			p.Errorf("%s has stored %s as the last address of %s, want %s", n.cfg.NodeID, got, name, ip)
		}
	}
}

func TestMovedNodesNeedNoCurrentDNS(t *testing.T) {
	t.Parallel()
	runSimulated(t, "each in turn", func(t *testing.T) {
		p := startPods(t, 3)
		for i, name := range p.names {
			p.remove(name)
			time.Sleep(time.Duration(i) * time.Second)
			p.startAt(map[string]string{name: "10.0.1." + name[1:]})
			p.eventually("all are healthy", p.allHealthy)
		}
	})
	runSimulated(t, "two at once, whose names are deleted", func(t *testing.T) {
		p := startPods(t, 3)
		for _, name := range []string{"n1", "n2"} {
			p.remove(name)
			p.dns.publish(name+".test", "", 0, true)
		}
		time.Sleep(time.Second)
		p.startAt(map[string]string{"n1": "10.0.1.1", "n2": "10.0.1.2"})
		p.remove("n3") // the two have found each other
		p.mustAcquire(p.leader(), "without the node that stayed", time.Minute)
	})
	runSimulated(t, "two swap their addresses", func(t *testing.T) {
		p := startPods(t, 3)
		p.remove("n1")
		p.remove("n2")
		time.Sleep(time.Second)
		p.startAt(map[string]string{"n1": firstIP("n2"), "n2": firstIP("n1")})
		// Until then, each reports that another node responds at its name.
		p.dns.publish("n1.test", firstIP("n2"), 0, false)
		p.dns.publish("n2.test", firstIP("n1"), 0, false)
		p.eventually("all are healthy", p.allHealthy)
	})
}

// A crashed leader is replaced early only if a dial fails at once, so no dial may wait for a silent NAT gateway.
func TestWrongHintsDoNotDelayAFailover(t *testing.T) {
	t.Parallel()
	for source, wantDialed := range map[string]bool{"10.9.9.9": true, "127.0.0.6": false} {
		runSimulated(t, source, func(t *testing.T) {
			p := startPods(t, 3)
			p.sim.network.Abandon(net.JoinHostPort(source, podPort))
			for _, name := range p.names {
				p.sim.machine(name).host.SetSource(source)
			}
			time.Sleep(5 * time.Second)
			if p.wasDialed(source) {
				t.Errorf("%s was dialed while every member responded", source)
			}
			old := p.leader().cfg.NodeID
			p.process(old).crash()
			if took := p.untilServed(p.node(p.others(old)[0]), time.Minute); took > DefaultRaftTimeout*2/3 {
				t.Errorf("the failover took %v, want an early election", took)
			}
			time.Sleep(5 * time.Second)
			if got := p.wasDialed(source); got != wantDialed {
				t.Errorf("%s was dialed: %v, want %v", source, got, wantDialed)
			}
			p.wantLastIP(old, firstIP(old))
		})
	}
}

func TestHintAtAnotherNodeIsNotAdopted(t *testing.T) {
	t.Parallel()
	// hintAt makes a follower call from ip, and refuse connections itself.
	hintAt := func(p *podCluster, name, ip string) {
		p.sim.machine(name).host.SetSource(ip)
		for _, other := range p.others(name) {
			p.sim.link(other, name, func(l *memnet.Link) { l.Reject = true })
		}
		time.Sleep(10 * time.Second)
		p.wantLastIP(name, firstIP(name))
	}
	runSimulated(t, "another member", func(t *testing.T) {
		p := startPods(t, 3)
		hintAt(p, p.follower().cfg.NodeID, firstIP(p.leader().cfg.NodeID))
	})
	runSimulated(t, "the same name in another cluster", func(t *testing.T) {
		p := startPods(t, 3)
		name, addr := p.follower().cfg.NodeID, "10.0.5.5:"+podPort
		stranger := p.openStray(Config{
			NodeID: name, DataDir: t.TempDir(), ClusterListener: p.net.listen("stranger", addr), ClusterListen: addr,
			InitialCluster: name + "=" + addr, Dial: p.net.dial("stranger"), hooks: hooks{quietPeriod: time.Nanosecond},
		})
		hintAt(p, name, "10.0.5.5")
		if !p.wasDialed("10.0.5.5") {
			t.Error("the hint was not checked")
		}
		for _, n := range append(p.running(), stranger) {
			if err := n.Ready(); err != nil || n.splitBrain.report() != nil {
				t.Errorf("%s has the error %v and the conflict %+v, want neither", n.serverID, err, n.splitBrain.report())
			}
		}
	})
}

const copyIP = "10.0.7.7"

// copyOf copies the data directory of a stopped node. The copy cannot reach the original, so it does not exit by itself.
func (p *podCluster) copyOf(name string) (start func() *Node) {
	copied := *p.config(name)
	copied.DataDir = filepath.Join(p.TempDir(), "copy")
	if err := os.CopyFS(copied.DataDir, os.DirFS(p.config(name).DataDir)); err != nil {
		p.Fatal(err)
	}
	return func() *Node {
		p.net.cut("copy", name)
		p.sim.machine("copy").host.SetSource(copyIP)
		copied.ClusterListener, copied.Dial = p.net.listen("copy", copyIP+":"+podPort), p.net.dial("copy")
		return p.openStray(copied)
	}
}

func TestCopyThatStartedFirstExitsWhenTheOriginalReturns(t *testing.T) {
	t.Parallel()
	for role, leads := range map[string]bool{"follower": false, "leader": true} {
		runSimulated(t, role, func(t *testing.T) {
			p := startPods(t, 3)
			name := p.follower().cfg.NodeID
			p.kill(name)
			clone := p.copyOf(name)()
			p.eventually("the copy is taken for the member", func() bool { return clone.Ready() == nil })
			if leads {
				p.eventually("the copy leads", func() bool { return clone.MoveLeader(p.context(), name) == nil })
			}
			p.mustAcquire(clone, "through the copy", time.Minute)

			p.start(name)
			time.Sleep(readyAfterMove)
			if err := clone.Err(); err == nil || !strings.Contains(err.Error(), "is a copy") {
				t.Fatalf("the copy's error is %v, want that it is a copy", err)
			}
			clone.closeOnce.Do(func() { clone.closeErr = clone.stop(context.Background()) }) // as its process would
			p.waitReady(name)
			p.wantLastIP(name, firstIP(name))
		})
	}
}

func TestCopyAtAnotherAddressDoesNotDisplaceTheOriginal(t *testing.T) {
	t.Parallel()
	faults := map[string]func(*memnet.Link){
		"responds":        func(*memnet.Link) {},
		"responds slowly": func(l *memnet.Link) { l.Delay = 200 * time.Millisecond },
		"only calls":      func(l *memnet.Link) { l.Reject = true },
	}
	for what, fault := range faults {
		runSimulated(t, "the original "+what, func(t *testing.T) {
			p := startPods(t, 3)
			name := p.follower().cfg.NodeID
			p.kill(name)
			startCopy := p.copyOf(name)
			p.start(name)
			p.waitReady(name)
			for _, other := range p.others(name) {
				p.sim.link(other, name, fault)
			}
			time.Sleep(3 * time.Second)
			clone := startCopy()
			time.Sleep(10 * time.Second)
			if p.wasDialed(copyIP) || clone.Ready() == nil {
				t.Errorf("the copy was dialed: %v, and its error is %v; want no dial, and an error",
					p.wasDialed(copyIP), clone.Ready())
			}
			p.wantLastIP(name, firstIP(name))
			if err := p.node(name).Err(); err != nil {
				t.Errorf("the original exited: %v", err)
			}
		})
	}
}
