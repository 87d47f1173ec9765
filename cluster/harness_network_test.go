package cluster

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/fsm"
)

// simEpoch is when every simulation begins. Nodes refuse the year 2000, at which testing/synctest starts.
var simEpoch = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// world is what the clusters of one simulation share.
type world struct {
	network         *memnet.Network
	clusters, ports atomic.Int32
	ended           chan struct{} // closed when all nodes have stopped
}

var worlds sync.Map // test name to *world

// simulate runs a test in simulated time. The clusters that it starts use an in-memory network, and have the
// faults of process. A goroutine that outlives the test is a panic.
//
// Time advances only while every goroutine waits for a channel, a timer or a WaitGroup. The test hangs if one
// waits for a mutex whose holder sleeps, or for a real socket.
func simulate(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{network: memnet.New(), ended: make(chan struct{})}
		worlds.Store(t.Name(), w)
		t.Cleanup(func() {
			worlds.Delete(t.Name())
			close(w.ended)
			time.Sleep(time.Minute) // for goroutines that only wait for a timeout
		})
		time.Sleep(time.Until(simEpoch))
		test(t)
	})
}

// simCluster is the network and the machines of one simulated cluster. It implements testNet.
type simCluster struct {
	*world
	t      testing.TB
	prefix string // of its hosts' names

	// If set before the nodes start, these are called by each process until it crashes.
	onWrite  func(*process)               // before and after the delay of each write
	onApply  func(*process, fsm.Info)     // after each change of its state
	onStamp  func(p *process, writes int) // before it proposes an entry, other than a term's first
	onCommit func(*process, *flight)      // after any entry that it proposed
	// If set, onEnd is called when a process has crashed or shut down, before its directory is copied.
	onEnd func(*process)
	// If set, wrapLog returns the log that a process's Raft uses.
	wrapLog func(*process, raft.LogStore) raft.LogStore

	stopping sync.WaitGroup // the nodes of crashed processes

	mu       sync.Mutex
	machines map[string]*machine
}

// newSimCluster returns nil outside simulate.
func newSimCluster(t testing.TB) *simCluster {
	found, ok := worlds.Load(t.Name())
	if !ok {
		return nil
	}
	w := found.(*world)
	return &simCluster{world: w, t: t, prefix: fmt.Sprint(w.clusters.Add(1), "/"), machines: map[string]*machine{}}
}

func (s *simCluster) machine(name string) *machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.machines[name] == nil {
		s.machines[name] = &machine{host: s.network.Host(s.prefix + name)}
	}
	return s.machines[name]
}

func (s *simCluster) listen(name, addr string) net.Listener {
	if addr == "" {
		addr = fmt.Sprint("127.0.0.1:", 7000+s.ports.Add(1))
	}
	l, err := s.machine(name).host.Listen(addr)
	if err != nil {
		s.t.Fatal(err)
	}
	return l
}

func (s *simCluster) dial(from string) func(context.Context, string) (net.Conn, error) {
	host := s.machine(from).host
	return func(ctx context.Context, addr string) (net.Conn, error) {
		return host.Dial(ctx, strings.Replace(addr, "localhost:", "127.0.0.1:", 1))
	}
}

// link changes the faults of one direction between two nodes.
func (s *simCluster) link(from, to string, change func(*memnet.Link)) {
	s.network.Change(s.machine(from).host, s.machine(to).host, change)
}

func (s *simCluster) drop(from, to string) { s.link(from, to, func(l *memnet.Link) { l.Cut = true }) }

func (s *simCluster) cut(a, b string) {
	s.drop(a, b)
	s.drop(b, a)
}

func (s *simCluster) isolate(name string, others ...string) {
	for _, other := range others {
		s.cut(name, other)
	}
}

func (s *simCluster) delay(from, to string, d time.Duration) {
	s.link(from, to, func(l *memnet.Link) { l.Delay = d })
}

func (s *simCluster) sever(a, b string) { s.network.Reset(s.machine(a).host, s.machine(b).host) }

func (s *simCluster) heal(a, b string) {
	s.link(a, b, func(l *memnet.Link) { l.Cut = false })
	s.link(b, a, func(l *memnet.Link) { l.Cut = false })
}

func (s *simCluster) healAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, from := range s.machines {
		for _, to := range s.machines {
			s.network.Heal(from.host, to.host)
		}
	}
}
