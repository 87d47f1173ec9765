// Package lostquorum makes a new cluster after a majority of the nodes' data is lost. It has the rules and the steps that
// highwater apply --recover and highwater recover-kubernetes share. Packages apply and kubernetes each implement a [Site].
//
// A site gathers the [Facts]. [Facts.Plan], which does no I/O, turns them into refusals or a [Plan], and [Run.Execute]
// carries that out. The disks cannot show whether a new cluster has granted something, so a run saves each [Phase] in
// the [Lineage] before it takes the steps of that phase.
package lostquorum

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/lease"
)

// Request is the flags that highwater apply --recover and highwater recover-kubernetes have in common.
type Request struct {
	Survivor   string
	FromBackup string // the value of --from-backup; Facts.Backup has the file that it names

	WithoutBackup, DiscardData bool

	Force      bool        // passes --force to highwater recover
	TokenFloor lease.Token // 0 without --token-floor
	Starts     []recovery.Start
	// Marks reads each guard's highest mark. trust returns the cluster's TLS settings, which can also verify a guard that
	// is a proxy.
	Marks func(ctx context.Context, trust func() (*tls.Config, error)) ([]recovery.GuardMark, error)

	// Show presents to the user where the new cluster's tokens and sequences will continue.
	Show func(*recovery.Plan)
	// Confirm reports whether the user confirms that the lists of guards and sequences are complete, so that the cluster
	// may resume.
	Confirm func(context.Context) bool
}

// Site is the environment in which a recovery inspects, stops and starts nodes: machines that are reached over ssh, or
// a Kubernetes StatefulSet. Its methods take nodes by their IDs. The methods that make changes are listed in the order
// in which a recovery calls them.
type Site interface {
	// Facts returns what was last observed about the nodes, updated with the effects of the recovery's steps since
	// then.
	Facts() *Facts
	// Observe updates the facts about which nodes run.
	Observe(context.Context) error
	// InspectData updates the facts about which nodes run, and about each node's data.
	InspectData(context.Context) error
	// WhyNotReady returns why the nodes cannot all be stopped and have their data set aside, judging by what was last
	// observed.
	WhyNotReady() []string

	// TakeOver makes this run the only one that may change the nodes. It is called before any other change.
	TakeOver(context.Context) error
	// CheckLocks fails if another run may have made a change since TakeOver.
	CheckLocks(context.Context) error
	StoreLineage(context.Context) error

	// Stop stops the nodes that the plan lists in Plan.Cleared, and may stop other nodes too.
	Stop(context.Context) error
	// ReadData runs highwater recover --dry-run on a stopped node's data.
	ReadData(_ context.Context, id string) (recovery.Report, error)
	// Rewrite runs highwater recover on a stopped node's data, or, if backup is not nil, restores the backup there.
	Rewrite(_ context.Context, id string, backup []byte, flags ...string) (recovery.Report, error)
	SetAside(_ context.Context, ids []string) error
	// StartNewCluster starts the new cluster in the paused state, and returns once it has a leader. Its nodes must have
	// the old clusters' IDs in HIGHWATER_REPLACES.
	StartNewCluster(context.Context) error
	PrepareResume(context.Context) error
	// StartOthers starts the nodes that StartNewCluster has not started. Once every node serves, it saves the phase
	// Finished.
	StartOthers(context.Context) error
}

// Facts are everything on which a plan depends.
type Facts struct {
	*Request
	Wait    time.Duration // the time limit of each step
	Now     time.Time
	Lineage *Lineage
	Words   Words

	Cluster nodeapi.State
	Nodes   []*Node // the nodes of the new cluster
	Leaving []*Node // the nodes being removed, which are also checked for signs that the old cluster works
	// Founders describes the empty nodes that would form a new cluster if there is no data and no backup. It is nil on
	// Kubernetes, where the recovery cannot start empty nodes in the paused state. The recovery then writes an empty
	// cluster's data to one node instead.
	Founders *Founders

	GuardMarks []recovery.GuardMark
	Backup     *Backup   // the backup that Request.FromBackup names
	Rescued    []*Backup // the backups that the unfinished recovery has saved
	// RescueDir gets the backups of running nodes. If it is empty, no backup is taken.
	RescueDir string
	// NamedClusters are earlier IDs of the cluster that the user has named, in addition to the IDs in Lineage, the
	// stored history of the cluster.
	NamedClusters []string
}

// Node is what a recovery knows about a node and its data directory.
type Node struct {
	ID string
	// Unusable means that the recovery cannot reach the node. All other fields except ID may then be unset.
	Unusable bool
	// Crashing means that the node does not run, although nobody has stopped it.
	Runs, Crashing bool
	// HoldsLog means that the process has a cluster's log open, even if the files have disappeared.
	HoldsLog bool

	HasData bool // DataDir contains a node's data
	Data    Data
	DataDir string
	Level   int           // the highest feature level that its binary supports
	Skew    time.Duration // how far the node's clock is ahead of the user's
}

// Data is what a node has of a cluster's state. FoundCluster is empty if it has no state, or if that cannot be read.
type Data struct {
	recovery.Report
	Problem string // why the state cannot be read
	// InMemory means that only the running process has the state.
	InMemory bool
}

// Founders describes the empty nodes that would form the new cluster if there is no data and no backup to recover.
type Founders struct {
	// CanForm means that the empty nodes can form a cluster by themselves. That requires that the nodes'
	// HIGHWATER_INITIAL_CLUSTER does not change, that no node is lost, and that every running node is paused.
	CanForm bool
	// HaveTokenFloor means that the nodes' settings have a fixed token floor, which keeps the tokens small.
	HaveTokenFloor bool
}

// Words are the parts of a recovery's error messages that differ between machines and Kubernetes. Each says what the
// user should do.
type Words struct {
	NeedsNone    string // the remedy if the cluster works, and needs no recovery
	StopOther    string // how to stop the other cluster of a split brain
	NeedsLevel   string // what to do if a backup needs a higher feature level than the binary supports
	NameCluster  string // how to confirm that a backup with an unknown cluster ID is the right one
	GiveUpMemory string // how to give up the state of a node that has lost its files, and cannot be backed up
}
