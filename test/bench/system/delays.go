package system

import (
	"time"

	"github.com/highwater/highwater/test/bench/delay"
)

// delayNetwork prepares nodes that are not configured yet.
func (c *Cluster) delayNetwork() (err error) {
	var targets []string
	for _, n := range c.nodes {
		n.advertised = n.peerAddr
		targets = append(targets, n.peerAddr)
	}
	if c.roundTrip == 0 {
		return nil
	}
	if c.network, err = delay.StartNetwork(c.roundTrip, targets...); err != nil {
		return err
	}
	for i, n := range c.nodes {
		n.advertised = c.network.Addrs[i]
	}
	return nil
}

// RoundTrip returns the delay between the nodes.
func (c *Cluster) RoundTrip() time.Duration { return c.roundTrip }
