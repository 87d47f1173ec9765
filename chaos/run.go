//go:build unix

package chaos

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/launcher"
)

// Config configures a run. Duration, Dir, and either Binary or Endpoints are required.
type Config struct {
	Duration time.Duration
	Seed     uint64
	Dir      string // receives everything that the run writes

	// Binary is the highwater program with which the run starts its own cluster.
	Binary   string
	Nodes    int // three if zero
	LogStore string
	// Faults selects from [Faults]. The default is all that are available.
	Faults []string
	// Namespaces runs each node in a network namespace of its own ([Network]), instead of passing the traffic between
	// nodes through proxies ([Links]).
	Namespaces bool

	// Endpoints are the URLs of an existing cluster.
	Endpoints []string
	// Commands are shell commands, each of which injects a fault into the cluster at Endpoints and repairs it.
	Commands []string
	// Tolerate are like Commands, but no holder may lose its lease because of such a command.
	Tolerate []string

	Clients int // sixteen if zero
	// Workloads selects from [Workloads]. The default is all.
	Workloads []string
	// Postgres is the URL of an optional database to guard and write to.
	Postgres string
	// APIKey is the API key that the clients send to Endpoints.
	APIKey string
	// TLS configures the clients' TLS connections to Endpoints.
	TLS *tls.Config
	// Note, if not nil, receives progress messages.
	Note func(string)
}

const (
	// repairTime is how long a built-in fault has to finish after Config.Duration has passed. After the end of each
	// fault, the cluster has twice this time to recover.
	repairTime = 8 * time.Second
	// commandTime is how long a user's fault command has to finish after Config.Duration has passed.
	commandTime = 5 * time.Minute
	// responseTime is how long the clients have for their last requests at the end of a run.
	responseTime = 3 * time.Second
)

const (
	// namespace begins every name that a run uses.
	namespace = "chaos/"
	// sharedNames is the number of resources in each workload that all clients compete for (Load.Shared).
	sharedNames = 3
)

// run is the state of one call of Run.
type run struct {
	Config
	history  *History
	injector *injector // nil with an existing cluster
	existing *existing // nil if the run starts its own cluster
	// guardedPostgres reports that the run has prepared its guarded table in the database Config.Postgres.
	guardedPostgres bool
	// faultCtx is cancelled when Duration has passed, and no new fault starts after that. repairCtx limits the repair
	// of the last fault. It is cancelled repairTime after faultCtx or, with an existing cluster, commandTime after
	// faultCtx.
	faultCtx, repairCtx context.Context
	// unrecovered reports that the cluster did not recover from the latest fault.
	unrecovered bool
	// inconclusive names the checks that could not be made.
	inconclusive []string

	mu         sync.Mutex
	violations []Violation
	warnings   []string
}

// Run applies load to a cluster, injects and repairs faults for Duration, and checks what the clients observed.
// The summary has the violations, or says why the run is inconclusive. An error means that it could not be carried out.
//
// With an existing cluster, it first checks that the workloads can run, and finally removes what they have created, even
// if ctx is done.
func Run(ctx context.Context, config Config) (Summary, error) {
	config.Clients = cmp.Or(config.Clients, 16)
	if config.Note == nil {
		config.Note = func(string) {}
	}
	r := &run{Config: config, history: NewHistory()}
	load := Load{
		Clients: config.Clients, Endpoints: func() []string { return config.Endpoints }, Shared: sharedNames,
		TTL: 2 * time.Second, Timeout: responseTime, Prefix: fmt.Sprintf("%s%08x/", namespace, rand.Uint32()),
		Seed: config.Seed, Workloads: config.Workloads, Pause: 10 * time.Millisecond, APIKey: config.APIKey, TLS: config.TLS,
		proxied: len(config.Endpoints) > 0,
	}
	var err error
	if len(config.Endpoints) > 0 {
		if r.existing, err = connect(load); err != nil {
			return Summary{}, err
		}
		defer r.existing.client.Close()
		err = r.preflight(ctx, &load)
	}
	if err == nil {
		err = r.exercise(ctx, &load)
	}
	left := r.cleanUp(ctx)
	if err != nil {
		for _, l := range left {
			err = errors.Join(err, fmt.Errorf("left behind: %v", l))
		}
		return Summary{}, err
	}
	return r.check(load, left)
}

// exercise runs the load and the faults.
func (r *run) exercise(ctx context.Context, load *Load) error {
	begun := time.Now()
	stop := r.setDeadlines(ctx)
	defer stop()

	registers, err := r.registers()
	defer func() {
		for _, to := range registers {
			_ = to.Close() // ignore the error, because every write has been committed
		}
	}()
	if err != nil {
		return err
	}
	load.Registers = registers
	if r.existing == nil {
		if err := r.start(); err != nil {
			return err
		}
		defer r.injector.cluster.Close()
		load.Endpoints = r.injector.cluster.Endpoints
	}
	stopProbe := func() {}
	if r.mayShareDisk() {
		stopProbe = recordDiskStalls(r.history, filepath.Join(r.Dir, "disk-probe"))
	}
	loadCtx, stopLoad := context.WithCancel(context.WithoutCancel(ctx))
	defer stopLoad()
	var clients sync.WaitGroup
	clients.Go(func() { load.Run(loadCtx, r.history) })
	r.injectFaults()
	r.Duration = min(r.Duration, time.Since(begun)) // record the shorter duration if ctx ended the run early
	stopLoad()
	clients.Wait()
	stopProbe()
	if r.injector != nil {
		ctx, stop := withRunningTimeout(context.WithoutCancel(ctx), responseTime)
		defer stop()
		if err := r.injector.cluster.Agree(ctx); err != nil {
			r.waitFailed(ctx, "agreement", err.Error())
		}
		return r.injector.cluster.Close()
	}
	return nil
}

// setDeadlines creates faultCtx, which ends the injection of faults after Duration, and repairCtx, which later ends the
// repair of the last fault. stop cancels both contexts.
func (r *run) setDeadlines(ctx context.Context) (stop func()) {
	faultCtx, endFaults := context.WithTimeout(ctx, r.Duration)
	repairCtx, endRepairs := context.WithCancelCause(context.WithoutCancel(ctx))
	r.faultCtx, r.repairCtx = faultCtx, repairCtx
	context.AfterFunc(faultCtx, func() {
		if r.existing == nil {
			endRepairs(runFor(repairCtx, repairTime))
			return
		}
		pause(repairCtx, commandTime)
		endRepairs(nil)
	})
	return func() {
		endRepairs(nil)
		endFaults()
	}
}

// mayShareDisk reports whether the nodes may write to this machine's own disk, in a run that checks for lost leases. A
// stall of that disk can make a holder lose its lease, which must not count as the cluster's violation.
func (r *run) mayShareDisk() bool {
	if r.existing != nil {
		return len(r.Tolerate) > 0 && anyLoopback(r.Endpoints)
	}
	return !onDisks(launcher.ConfigOf(r.injector.cluster))
}

// warn adds a warning to the summary, once.
func (r *run) warn(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(r.warnings, text) {
		r.warnings = append(r.warnings, text)
	}
}

func (r *run) violated(invariant, detail string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.violations = append(r.violations, Violation{Invariant: invariant, Detail: detail})
	r.Note("violated: " + invariant + ": " + detail)
}

// registers opens the guarded databases.
func (r *run) registers() (all []*Register, err error) {
	to, err := NewSQLite(r.faultCtx, filepath.Join(r.Dir, "register.db"))
	if err != nil {
		return nil, fmt.Errorf("creating the guarded SQLite database: %w", err)
	}
	all = append(all, to)
	if r.Postgres != "" {
		if to, err = NewPostgres(r.faultCtx, r.Postgres); err != nil {
			return all, fmt.Errorf("preparing the guarded PostgreSQL table: %w", err)
		}
		all, r.guardedPostgres = append(all, to), true
	}
	return all, nil
}

// start starts the run's own cluster.
func (r *run) start() error {
	config := ClusterConfig{Binary: r.Binary, Dir: r.Dir, Nodes: cmp.Or(r.Nodes, 3), LogStore: r.LogStore, Clocks: true}
	var err error
	if r.Namespaces {
		if config.Network, err = NewNetwork(config.Nodes); err != nil {
			return err
		}
	} else {
		config.Links = NewLinks()
	}
	if config.Disks, err = r.disks(config.Nodes); err != nil {
		r.Note(fmt.Sprintf("disk faults are disabled: %v", err))
	}
	cluster, err := NewCluster(config)
	if err != nil {
		return err
	}
	r.injector = &injector{cluster: cluster, history: r.history, repairCtx: r.repairCtx, violated: r.violated}
	if len(r.selectedFaults()) == 0 {
		err := errors.Join(fmt.Errorf("faults not available here: %s", strings.Join(r.Faults, ",")), cluster.Close())
		return hint.With(err, "docs/chaos.md lists what each fault requires")
	}
	if err = launcher.PipeLogs(cluster); err == nil {
		err = cluster.StartAll()
	}
	if err == nil {
		err = launcher.AwaitHealthy(r.faultCtx, cluster)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("starting the cluster: %w", err), cluster.Close())
	}
	return nil
}

// disks creates n disks. If one cannot be created, it closes the others and returns none.
func (r *run) disks(n int) (all []*Disk, err error) {
	for i := range n {
		disk, err := NewDisk(filepath.Join(r.Dir, fmt.Sprintf("disk%d", i+1)))
		if err != nil {
			for _, made := range all {
				err = errors.Join(err, made.Close())
			}
			return nil, err
		}
		all = append(all, disk)
	}
	return all, nil
}
