package system

import (
	"fmt"
	"runtime"
	"time"

	"github.com/highwater/highwater/test/bench/delay"
)

// Delays are added to those of the machine. Traffic between clients and nodes is never delayed.
type Delays struct {
	RoundTrip time.Duration // between any two nodes
	Fsync     time.Duration
}

// AdjustableFsync adds no noticeable delay, but allows [Cluster.SetFsync].
var AdjustableFsync = Delays{Fsync: time.Nanosecond}

// applyDelays prepares nodes that are not configured yet.
func (c *Cluster) applyDelays() (err error) {
	var targets []string
	for _, n := range c.nodes {
		n.fsyncDelay, n.advertised = c.delays.Fsync, n.peerAddr
		targets = append(targets, n.peerAddr)
	}
	if c.delays.RoundTrip == 0 {
		return nil
	}
	if c.network, err = delay.StartNetwork(c.delays.RoundTrip, targets...); err != nil {
		return err
	}
	for i, n := range c.nodes {
		n.advertised = c.network.Addrs[i]
	}
	return nil
}

// RoundTrip returns the delay between the nodes.
func (c *Cluster) RoundTrip() time.Duration { return c.delays.RoundTrip }

// SetFsync changes the delay of each fsync until the node restarts. The cluster must have been started with one.
func (c *Cluster) SetFsync(d time.Duration) error {
	for _, n := range c.nodes {
		if err := n.disk.Set(d); err != nil {
			return fmt.Errorf("%s: %w\n%s", n.name(), err, n.logTail())
		}
	}
	return nil
}

// delayFsync applies the delay to the processes that the calling goroutine starts, which must exit after calling stop.
// Its thread exits too, and Pdeathsig then kills what that thread started earlier: so no cluster without the delay may
// outlive one with it.
func (n *Node) delayFsync() (stop func(), err error) {
	if n.fsyncDelay == 0 {
		return func() {}, nil
	}
	runtime.LockOSThread() // the thread exits with the goroutine
	calls, err := delay.InterceptFsync()
	if err != nil {
		return nil, err
	}
	defer calls.Close()
	n.disk, err = delay.StartFsync(calls, n.fsyncDelay)
	return n.disk.Close, err
}
