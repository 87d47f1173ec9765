package cluster

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
)

// faultCopy stops a node, and starts a clone of its machine at another IP address. The clone has the same settings, and
// DNS never leads to it. The original either stays down for now, or restarts at once.
func (s *search) faultCopy(slot *slot) func() {
	p := s.process(slot.name)
	if p == nil || !p.responsive() || !p.node.Load().store.Identity().Bootstrapped {
		return nil
	}
	// A copy of the only voter is a whole cluster. One of two may just have stored the other's removal.
	if len(p.node.Load().members().Voters()) < 3 {
		return nil
	}
	release := pick(s.dice, s.faultCrash, s.faultPowerOff)(slot)
	s.copies++
	name := fmt.Sprint("copy", s.copies, "-of-", slot.name)
	config := s.cloneMachine(slot.name, name)
	if s.dice.chance(0.7) { // otherwise, the copy exits as soon as it meets its original
		s.sim.cut(name, slot.name)
	}
	lifetime, beside := s.dice.between(3*time.Second, 10*time.Second), s.dice.chance(0.4)
	s.note("  start %s at %s for %v; beside its original: %v", name, config.ClusterListen, lifetime, beside)
	s.goroutines.Go(func() { s.runCopy(name, config, lifetime) })
	if beside {
		release()
		return nil
	}
	return release
}

// cloneMachine returns the settings of a new machine, with a copy of a stopped node's data directory.
func (s *search) cloneMachine(original, name string) Config {
	config, ip := *s.config(original), s.addresses.exchange("", false)
	config.DataDir = filepath.Join(s.dir, "data", name)
	if err := os.CopyFS(config.DataDir, os.DirFS(s.config(original).DataDir)); err != nil {
		s.Fatal(err)
	}
	s.sim.machine(name).host.SetSource(ip)
	config.ClusterListen = net.JoinHostPort(ip, podPort)
	config.ClusterListener, config.Dial = s.net.listen(name, config.ClusterListen), s.net.dial(name)
	config.Join, config.hooks.awaiting = nil, s.sim.resolveAtEnd
	config.Logger = hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.Debug, TimeFormat: clockFormat, Output: s.log})
	return config
}

// runCopy requires that a copy takes no part in the cluster. It could otherwise form a quorum with one node, and its
// original, which lacks what the copy has acknowledged, with another.
func (s *search) runCopy(name string, config Config, lifetime time.Duration) {
	n, err := Open(context.Background(), config)
	if err != nil {
		s.violate("process", "%s does not start: %v", name, err)
		return
	}
	defer n.stop(context.Background())
	for end := time.Now().Add(lifetime); n.Err() == nil && time.Now().Before(end) && sleep(s.ctx, heartbeatSpan); {
		if leader := n.leader.current(); leader.known() {
			s.violate("copy", "%s takes part in the cluster, with the leader %s", name, leader.node)
			return
		}
	}
}
