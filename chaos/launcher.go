package chaos

import "github.com/highwater/highwater/internal/launcher"

type (
	// Links proxy the traffic between nodes, so that a test can cut and delay it without privileges.
	Links = launcher.Links
	// Network gives each node a network namespace. It requires Linux, root, iproute2 and iptables.
	Network = launcher.Network
	// Disk is a small file system for one node's data, which can be filled, stalled and cut from its power. It requires
	// Linux and root.
	Disk = launcher.Disk
)

// NewLinks returns links without faults.
func NewLinks() *Links { return launcher.NewLinks() }

// NewNetwork creates a network for the given number of nodes. Move gives them addresses, and Close removes it.
func NewNetwork(nodes int) (*Network, error) { return launcher.NewNetwork(nodes) }

// NewDisk creates a disk at a directory that does not exist yet.
func NewDisk(dir string) (*Disk, error) { return launcher.NewDisk(dir) }
