package cluster

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/testkit"
)

// useNames replaces the addresses of a node on 127.0.0.1 with names such as n1.test.
func useNames(c *Config, lookup func(context.Context, string) ([]string, error)) {
	c.hooks.lookup, c.HTTPAdvertise = lookup, c.NodeID+".test:8400"
	c.ClusterAdvertise = strings.Replace(c.ClusterAdvertise, "127.0.0.1", c.NodeID+".test", 1)
	listed := strings.Split(c.InitialCluster, ",")
	for i, entry := range listed {
		id, _, _ := strings.Cut(entry, "=")
		listed[i] = strings.Replace(entry, "127.0.0.1", id+".test", 1)
	}
	c.InitialCluster = strings.Join(listed, ",")
}

// simNames is DNS in simulated time. Names resolve to 127.0.0.1 unless they have moved.
type simNames struct {
	mu    sync.Mutex
	delay time.Duration
	err   *net.DNSError
	moved map[string][]string
}

func (s *simNames) change(f func(*simNames)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s)
}

func (s *simNames) lookup(ctx context.Context, host string) ([]string, error) {
	s.mu.Lock()
	delay, err, ips := s.delay, s.err, s.moved[host]
	s.mu.Unlock()
	switch {
	case !sleep(ctx, delay):
		return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true}
	case err != nil:
		return nil, &net.DNSError{Err: err.Err, Name: host, IsNotFound: err.IsNotFound}
	case ips == nil:
		return []string{"127.0.0.1"}, nil
	}
	return ips, nil
}

func (s *simNames) start(t *testing.T) *testCluster {
	c := startCluster(t, 3, func(i int, c *Config) {
		defaultTimeouts(i, c)
		useNames(c, s.lookup)
	})
	c.awaitLastIPs()
	return c
}

// awaitLastIPs waits until every node has stored where the others are.
func (c *testCluster) awaitLastIPs() {
	c.Helper()
	for _, n := range c.running() {
		c.eventually("the addresses are stored", func() bool {
			return len(storage.ReadNote[map[string]string](n.store, storage.NoteLastIPs)) == len(c.names)-1
		})
	}
}

// moveToIP restarts a node at the same port of another IP address.
func (c *testCluster) moveToIP(name, ip string) {
	c.Helper()
	c.kill(name)
	_, port, _ := net.SplitHostPort(c.config(name).ClusterListen)
	c.config(name).ClusterListen = net.JoinHostPort(ip, port)
	c.start(name)
}

func (c *testCluster) allHealthy() bool {
	for _, n := range c.running() {
		for _, m := range n.Status().Nodes {
			if !m.Healthy {
				return false
			}
		}
	}
	return true
}

func TestQuorumNeedsNoDNS(t *testing.T) {
	heavy(t)
	t.Parallel()
	faults := map[string]func(*simNames){
		"no response":       func(s *simNames) { s.delay = time.Hour },
		"slow":              func(s *simNames) { s.delay = 5 * time.Second },
		"server failure":    func(s *simNames) { s.err = &net.DNSError{Err: "server misbehaving"} },
		"names are deleted": func(s *simNames) { s.err = &net.DNSError{Err: "no such host", IsNotFound: true} },
		"wrong addresses": func(s *simNames) {
			s.moved = map[string][]string{"n1.test": {"127.0.0.9"}, "n2.test": {"127.0.0.9"}, "n3.test": {"127.0.0.9"}}
		},
	}
	for what, fault := range testkit.Cases(t, faults, "no response") {
		runSimulated(t, what, func(t *testing.T) {
			names := &simNames{}
			c := names.start(t)
			names.change(fault)
			for range 40 {
				time.Sleep(time.Second)
				if !c.allHealthy() {
					t.Fatalf("Status shows %+v, want all nodes healthy", c.leader().Status().Nodes)
				}
			}
			warned := strings.Contains(c.leader().Status().Nodes[0].Reason, "at its last known address: DNS lookup of")
			if fails := what != "slow" && what != "wrong addresses"; warned != fails {
				t.Errorf("the status is %+v", c.leader().Status().Nodes[0])
			}
			if err := c.leader().MoveLeader(c.context(), c.follower().cfg.NodeID); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			old := c.leader().cfg.NodeID
			c.process(old).crash()
			if took := c.untilServed(c.node(c.others(old)[0]), time.Minute); took > DefaultRaftTimeout*2/3 {
				t.Errorf("the failover took %v", took)
			}

			c.stopAll()
			for _, name := range c.names {
				c.start(name)
			}
			if took := c.untilServed(c.node(old), time.Minute); took > 4*time.Second {
				t.Errorf("the restart took %v", took)
			}
		})
	}
}

func TestClusterFormsAndFollowsMovesWithSlowDNS(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		names := &simNames{delay: 5 * time.Second}
		c := names.start(t)
		name := c.follower().cfg.NodeID
		names.change(func(s *simNames) { s.moved = map[string][]string{name + ".test": {"127.0.0.8", "127.0.0.2"}} })
		c.moveToIP(name, "127.0.0.2")
		c.waitReady(name)
		c.eventually("all are healthy", c.allHealthy)
	})
}

// In Kubernetes, a deleted pod's name stops resolving, and a pod of another cluster can get its address.
func TestLastAddressOfAMemberIsNoSplitBrain(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		names := &simNames{}
		c := names.start(t)
		name := c.follower().cfg.NodeID
		c.kill(name)
		names.change(func(s *simNames) { s.err = &net.DNSError{Err: "no such host", IsNotFound: true} })
		time.Sleep(2 * time.Second)
		addr := c.config(name).ClusterListen
		stranger := c.openStray(Config{
			NodeID: name, DataDir: t.TempDir(), ClusterListen: addr, InitialCluster: name + "=" + addr,
			Dial: c.net.dial(name), hooks: hooks{quietPeriod: time.Nanosecond},
		})
		time.Sleep(time.Minute)
		for _, n := range append(c.running(), stranger) {
			if err := n.Ready(); err != nil || n.splitBrain.report() != nil {
				t.Errorf("%s: %v, %+v", n.serverID, err, n.splitBrain.report())
			}
		}
	})
}

func TestNameServerStopsResponding(t *testing.T) {
	mostlyWaits(t)
	dns := startNameServer(t)
	c := configureCluster(t, 3, func(i int, c *Config) {
		dns.Set(fmt.Sprintf("n%d.test", i+1), "127.0.0.1")
		c.Dial = nil
		useNames(c, dns.Resolver().LookupHost)
	})
	c.startAll()
	c.waitReady(c.names...)
	c.awaitLastIPs()

	dns.Silent.Store(true)
	old := c.leader().cfg.NodeID
	c.kill(old)
	c.mustAcquire(c.leader(), "after a failover", time.Minute)
	c.stopAll()
	for _, name := range c.names {
		c.start(name)
	}
	c.waitReady(c.names...)
	c.mustAcquire(c.node(old), "after a restart", time.Minute)

	dns.Set(old+".test", "127.0.0.2")
	dns.Silent.Store(false)
	c.moveToIP(old, "127.0.0.2")
	c.waitReady(old)
	c.mustAcquire(c.node(old), "after a move", time.Minute)
}
