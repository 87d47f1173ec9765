package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
)

var errCrashed = errors.New("the process has crashed")

// machine is what outlasts the processes of a simulated node.
type machine struct {
	host    *memnet.Host
	changed task.Broadcast

	mu      sync.Mutex           // also guards the state of its processes
	process *process             // the latest
	latency func() time.Duration // of each write; nil means none
	disks   int                  // calls of slowDisk
	crashIn int                  // writes until a crash; 0 means never
	crashes int
}

// process is one run of a simulated node, from Open until it stops or crashes.
type process struct {
	*machine
	cluster *testCluster
	name    string
	dir     string
	node    atomic.Pointer[Node] // nil until Open returns
	gone    chan struct{}        // closed after a crash, once the node can be started again
	closing sync.WaitGroup       // see shutDown

	paused, crashed bool
}

func (m *machine) update(change func()) {
	m.mu.Lock()
	change()
	m.mu.Unlock()
	m.changed.Notify()
}

// process returns the latest process of a node, or nil if it was never started.
func (c *testCluster) process(name string) *process {
	m := c.sim.machine(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}

// slowDisk makes each write of a node take as long as latency returns, also after a restart. Its calls do not
// overlap, and nil means no delay. Pending writes complete at once. The writes of underMutex are never slow.
func (c *testCluster) slowDisk(name string, latency func() time.Duration) {
	m := c.sim.machine(name)
	m.update(func() { m.latency, m.disks = latency, m.disks+1 })
}

// crashAtWrite makes a node crash instead of completing the given one of its next writes, counted from 1, also
// after a restart. 0 cancels that. Wait for process.gone before starting it again.
func (c *testCluster) crashAtWrite(name string, write int) {
	m := c.sim.machine(name)
	m.update(func() { m.crashIn = write })
}

// openProcess opens a node whose disk and network obey the faults of its machine. It returns errCrashed if the
// node crashes before Open returns.
func (c *testCluster) openProcess(config Config) (_ *Node, err error) {
	m := c.sim.machine(config.NodeID)
	if config.ClusterListener == nil {
		if config.ClusterListener, err = m.host.Listen(config.ClusterListen); err != nil {
			return nil, err
		}
	}
	p := &process{machine: m, cluster: c, name: config.NodeID, dir: config.DataDir, gone: make(chan struct{})}
	m.update(func() { m.process = p })
	m.host.SetUnplugged(false)
	p.intercept(&config)
	n, err := Open(context.Background(), config)
	p.node.Store(n)
	c.mu.Lock()
	alive := p.alive()
	if alive && err == nil {
		c.nodes[p.name] = n
	}
	c.mu.Unlock()
	if !alive {
		p.stop()
		return nil, errCrashed
	}
	return n, err
}

// intercept adds the process's faults to the hooks that the test has set.
func (p *process) intercept(config *Config) {
	sim, own, dial := p.cluster.sim, config.hooks, config.Dial
	config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if !p.alive() { // the host may belong to the next process by now
			<-p.gone
			return nil, errCrashed
		}
		return dial(ctx, addr)
	}
	config.hooks.write = func() error {
		observe := func() {
			if sim.onWrite != nil && p.alive() {
				sim.onWrite(p)
			}
		}
		observe()
		defer observe() // other writes may have overtaken it
		if err := p.write(); err != nil || own.write == nil {
			return err
		}
		return own.write()
	}
	config.hooks.applied = func(info fsm.Info) {
		if sim.onApply != nil && p.alive() {
			sim.onApply(p, info)
		}
		if own.applied != nil {
			own.applied(info)
		}
	}
	config.hooks.stamped = func(writes int) {
		if sim.onStamp != nil && p.alive() {
			sim.onStamp(p, writes)
		}
		if own.stamped != nil {
			own.stamped(writes)
		}
	}
	config.hooks.committed = func(f *flight) {
		if sim.onCommit != nil && p.alive() {
			sim.onCommit(p, f)
		}
		if own.committed != nil {
			own.committed(f)
		}
	}
	if sim.wrapLog != nil {
		config.hooks.log = func(log raft.LogStore) raft.LogStore { return sim.wrapLog(p, log) }
	}
	config.hooks.awaiting = sim.resolveAtEnd
}

// resolveAtEnd makes a future fail when the simulation ends. Raft leaves some unresolved at shutdown, and their
// waiters would count as leaked.
func (w *world) resolveAtEnd(f raft.Future) {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if field := v.Elem().FieldByName("ShutdownCh"); field.IsValid() && field.IsNil() {
			field.Set(reflect.ValueOf(w.ended))
		}
	}
}

// write delays or fails one write.
func (p *process) write() error {
	p.mu.Lock()
	var latency time.Duration
	if p.latency != nil {
		latency = p.latency()
	}
	disk, fatal := p.disks, false
	if p.crashIn > 0 && !p.crashed {
		p.crashIn--
		fatal = p.crashIn == 0
	}
	healthy := latency == 0 && !fatal && !p.paused && !p.crashed
	p.mu.Unlock()
	if healthy {
		return nil
	}
	mayWait := !underMutex()
	if mayWait && latency > 0 {
		p.waitWhile(time.After(latency), func() bool { return p.disks == disk && !p.crashed })
	}
	if mayWait {
		p.awake()
	}
	if fatal && p.freeze() {
		go p.bury()
	}
	if p.alive() {
		return nil
	}
	if mayWait {
		<-p.gone // so that the node cannot react before its directory is copied
	}
	return errCrashed
}

// underMutex reports whether the calling goroutine holds a mutex that others may want. Simulated time would stop
// if it waited.
func underMutex() bool { return calledFrom("hashicorp/raft-wal.", "(*leaderWatch).observe") }

// calledFrom reports whether the name of a function on the stack contains one of parts.
func calledFrom(parts ...string) bool {
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(f.Function, part) }) {
			return true
		}
	}
	return false
}

// waitWhile waits until blocked, which is called under the lock, returns false, or until timeout.
func (p *process) waitWhile(timeout <-chan time.Time, blocked func() bool) {
	for {
		changed := p.changed.Listen()
		p.mu.Lock()
		wait := blocked()
		p.mu.Unlock()
		if !wait {
			return
		}
		select {
		case <-changed:
		case <-timeout:
			return
		}
	}
}

// alive reports whether the process has not crashed. Nothing that it returns afterwards may be believed.
func (p *process) alive() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.crashed
}

// responsive reports whether the process has opened its node, and is neither paused nor crashed.
func (p *process) responsive() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.node.Load() != nil && !p.paused && !p.crashed
}

// awake waits for the end of a pause, and reports whether the process is alive.
func (p *process) awake() bool {
	p.waitWhile(nil, func() bool { return p.paused && !p.crashed })
	return p.alive()
}

// pause blocks the process's disk and network until resume. Unlike after SIGSTOP, its timers still fire.
func (p *process) pause() { p.setPaused(true) }

func (p *process) resume() { p.setPaused(false) }

func (p *process) setPaused(paused bool) {
	p.update(func() {
		if !p.crashed {
			p.paused = paused
			p.host.SetPaused(paused)
		}
	})
}

// crash kills the process as SIGKILL does: the next start finds the directory as it is now, at a new DataDir.
func (p *process) crash() {
	if p.freeze() {
		p.bury()
	}
	<-p.gone
}

// powerOff is crash without a kernel to close the connections. Peers hear nothing until the next start.
func (p *process) powerOff() {
	if p.freeze() {
		p.host.SetUnplugged(true)
		p.bury()
	}
	<-p.gone
}

// shutDown begins to stop the process as SIGTERM does. It can still be crashed.
func (p *process) shutDown() {
	p.closing.Add(1)
	p.cluster.sim.stopping.Go(func() {
		p.node.Load().EndWaits()
		p.node.Load().Close(context.Background())
		p.closing.Done()
		p.crash()
	})
}

// freeze begins a crash by blocking all I/O. It returns false if one has begun already.
func (p *process) freeze() (first bool) {
	p.update(func() {
		if first = !p.crashed; first {
			p.crashed = true
			p.crashes++
			p.host.SetPaused(true)
		}
	})
	return first
}

// bury completes a crash. The node stops in the old directory, where it can do no harm.
func (p *process) bury() {
	c := p.cluster
	c.mu.Lock()
	opened := c.nodes[p.name] != nil // otherwise openProcess stops it
	delete(c.nodes, p.name)
	c.mu.Unlock()
	awaitIdle()
	if c.sim.onEnd != nil {
		c.sim.onEnd(p)
	}
	original, _, _ := strings.Cut(p.dir, "~")
	dir := fmt.Sprint(original, "~", p.crashes)
	if err := os.CopyFS(dir, os.DirFS(p.dir)); err != nil {
		c.Errorf("copy the directory of %s: %v", p.name, err)
	}
	c.config(p.name).DataDir = dir
	p.host.Kill()
	if opened {
		p.node.Load().beginShutdown()
		c.sim.stopping.Go(p.stop)
	}
	close(p.gone)
}

// awaitIdle returns when the nodes' goroutines are blocked, so that no file is changing.
func awaitIdle() { time.Sleep(7 * time.Nanosecond) }

// stop stops the node of a crashed process.
func (p *process) stop() {
	<-p.gone
	p.closing.Wait() // closeOnce is a mutex
	if n := p.node.Load(); n != nil {
		n.closeOnce.Do(func() { n.closeErr = n.stop(context.Background()) })
	}
}
