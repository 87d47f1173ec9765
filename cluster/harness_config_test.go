package cluster

import "time"

// These change the configuration of each node; pass one to startCluster.

// steady is for tests that need the same leader throughout, even on an overloaded machine.
func steady(_ int, c *Config) { c.RaftTimeout = 2 * time.Second }

// defaultTimeouts replaces the harness's timeouts with those of highwater serve.
func defaultTimeouts(_ int, c *Config) {
	c.RaftTimeout, c.LeaderWait = DefaultRaftTimeout, DefaultLeaderWait
}

// productionDefaults gives a node the default Raft timeout, and the automatic floor.
func productionDefaults(_ int, c *Config) {
	c.RaftTimeout, c.AutoFloor = DefaultRaftTimeout, true
	smallSegments(c)
}

// shippedDefaults is both of the above.
func shippedDefaults(i int, c *Config) {
	productionDefaults(i, c)
	defaultTimeouts(i, c)
}
