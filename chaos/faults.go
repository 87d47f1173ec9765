//go:build unix

package chaos

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/launcher"
)

// target is what a fault breaks. Faults with different targets may overlap.
type target int

const (
	processes target = iota
	links
	clocks
	contents
)

// fault is one way to break a cluster and repair it. The cluster must then recover by itself.
type fault struct {
	kind   string
	target target
	// inject returns a description of what it did. It repairs early if ctx is done, but always repairs.
	inject func(e episode, ctx context.Context) (string, error)
	// available, if not nil, reports whether a cluster supports the fault.
	available func(ClusterConfig) bool
	// tolerated means that a connected quorum remains during the fault, so no Go client may lose a lease that it is
	// renewing.
	tolerated bool
	// alone means that no other fault may overlap this fault.
	alone bool
}

// faults lists all kinds. A seed's schedule depends on their order, so add new kinds at the end.
var faults = []fault{
	{kind: "kill_leader", target: processes, inject: episode.killLeader, tolerated: true},
	{kind: "kill_follower", target: processes, inject: episode.killFollower, tolerated: true},
	{kind: "kill_all", target: processes, inject: episode.killAll},
	{kind: "pause", target: processes, inject: episode.pauseNode, tolerated: true},
	{kind: "restart", target: processes, inject: episode.restart, tolerated: true},
	{kind: "new_addresses", target: processes, inject: episode.newAddresses},
	{kind: "replace_node", target: processes, inject: episode.replaceNode},
	{kind: "corrupt_file", target: processes, inject: episode.corruptFile},
	{kind: "disk_full", target: processes, inject: episode.diskFull, available: onDisks},
	{kind: "disk_frozen", target: processes, inject: episode.diskFrozen, available: onExt4},
	{kind: "power_cut", target: processes, inject: episode.powerCut, available: onExt4},
	{kind: "transfer", target: contents, inject: episode.transfer, tolerated: true},
	{kind: "restore", target: contents, inject: episode.restore},
	{kind: "partition_halves", target: links, inject: episode.isolateMinority, tolerated: true},
	{kind: "partition_leader", target: links, inject: episode.isolateLeader, tolerated: true},
	{kind: "partition_one_way", target: links, inject: episode.oneWay},
	{kind: "partition_bridge", target: links, inject: episode.bridge},
	{kind: "partition_flapping", target: links, inject: episode.flapping},
	{kind: "delay", target: links, inject: episode.delay, available: proxied},
	{kind: "loss", target: links, inject: episode.loss, available: networked},
	{kind: "duplication", target: links, inject: episode.duplication, available: networked},
	{kind: "clock_step", target: clocks, inject: episode.clockStep, tolerated: true},
	{kind: "disk_slow", target: processes, inject: episode.diskSlow, available: onExt4},
	{kind: "thin_link", target: links, inject: episode.thinLink, available: proxied},
	{kind: "transfer_degraded", target: processes, inject: episode.transferDegraded, tolerated: true},
	{kind: "blocked_stderr", target: processes, inject: episode.blockedStderr, tolerated: true},
	{kind: "volume_rollback", target: processes, inject: episode.rollback, alone: true},
}

func proxied(c ClusterConfig) bool   { return c.Links != nil }
func networked(c ClusterConfig) bool { return c.Network != nil }
func onDisks(c ClusterConfig) bool   { return len(c.Disks) > 0 }

// Faults returns all kinds of fault. docs/chaos.md describes them.
func Faults() (kinds []string) {
	for _, f := range faults {
		kinds = append(kinds, f.kind)
	}
	return kinds
}

// injector is the state that the faults of a run share.
type injector struct {
	cluster *Cluster
	history *History
	// repairCtx is cancelled a limited time after the run has stopped starting faults. Attempts to repair a fault end
	// then.
	repairCtx context.Context
	backups   [][]byte
	violated  func(invariant, detail string)
}

// episode is one injection of a fault. It has its own random numbers, so other faults do not affect its choices.
type episode struct {
	*injector
	random *rand.Rand
	// long makes the fault last longer than holdTTL, so that a client keeps its lease only by renewing on another node.
	long bool
}

// linger waits for as long as a fault should last.
func (e episode) linger(ctx context.Context) {
	pause(ctx, 200*time.Millisecond+time.Duration(e.random.Int64N(int64(2*time.Second))))
	if e.long {
		pause(ctx, holdTTL)
	}
}

func (e episode) leader(ctx context.Context) (int, error) {
	if i := e.cluster.Leader(ctx); i >= 0 {
		return i, nil
	}
	return -1, launcher.ErrNoLeader
}

// anyNode picks the leader half of the time, and otherwise a random node.
func (e episode) anyNode(ctx context.Context) int {
	node, half := e.random.IntN(e.cluster.Size()), e.random.IntN(2) == 0
	if i, err := e.leader(ctx); err == nil && half {
		return i
	}
	return node
}

func (e episode) other(than int) int {
	return (than + 1 + e.random.IntN(e.cluster.Size()-1)) % e.cluster.Size()
}

func (in *injector) name(i int) string { return launcher.NodeID(i) }

func onExt4(c ClusterConfig) bool {
	if !onDisks(c) {
		return false
	}
	_, below := launcher.DirsOf(c.Disks[0])
	return below != ""
}

// client returns a client for all nodes except one, or for all if except is -1.
func (in *injector) client(except int) (*client.Client, error) {
	var endpoints []string
	for i := range in.cluster.Size() {
		if i != except {
			endpoints = append(endpoints, in.cluster.Endpoint(i))
		}
	}
	return client.New(client.Config{Endpoints: endpoints})
}

// retry calls try until it succeeds or in.repairCtx, the deadline for repairing faults, has ended.
func (in *injector) retry(try func() error) error {
	for {
		err := try()
		if err == nil || in.repairCtx.Err() != nil {
			return err
		}
		pause(in.repairCtx, 50*time.Millisecond)
	}
}
