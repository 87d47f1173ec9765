// Package apply makes machines match the directory that highwater init wrote, for highwater apply.
//
// A run has three parts:
//
//   - [Prepare] gathers the facts: from the directory, from the nodes' APIs, and from each machine, over one ssh session
//     that holds the machine's lock and runs the scripts in the directory remote.
//   - decide, a pure function, turns the facts into a plan or a refusal.
//   - [Run.Execute] carries the plan out. Nothing is written before that.
//
// A run keeps no state of its progress. After an interruption, the next one finds what is left to do.
package apply

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// settleTime is enough for a cluster to notice a lost node, and to elect another leader.
const settleTime = 8 * time.Second

// ErrBusy means that another run holds a machine's lock. Nothing was changed.
var ErrBusy = errors.New("another apply is running")

// Request is the flags of highwater apply.
type Request struct {
	Dir      string
	Nodes    []setup.Node
	Names    []string
	Renew    bool
	RotateCA string
	Package  string // the path of a Debian package, or ""

	// These are node IDs.
	Remove, Replace, Start, Overwrite []string

	NewCluster, Restart, RaiseFeatureLevel bool
	MaxRestarts                            *int // nil for no limit

	SSH  SSH
	Sudo bool
	Wait time.Duration // for each step
}

// Result describes a run, and is the JSON output of highwater apply. It contains no secret.
type Result struct {
	Plan []Step `json:"plan"`
	// NotDone is what keeps the machines from matching the directory, or the cluster from being healthy.
	NotDone  []string `json:"not_done"`
	Warnings []string `json:"warnings"`
	// Applied means that the plan was carried out, up to any failure.
	Applied bool `json:"applied"`
	// DirectoryChanged means that the user must store the directory again.
	DirectoryChanged bool `json:"directory_changed"`
}

// Run is a plan, and the sessions that hold the machines' locks until Close.
type Run struct {
	Result

	facts    facts
	plan     plan
	revision string
	dir      *directory
	cluster  *cluster
	sessions map[string]*session // by node ID
	progress func(string)
}

// Prepare inspects the machines and plans a run. It changes nothing, so neither has a run that it refuses.
func Prepare(ctx context.Context, request Request) (_ *Run, err error) {
	r := &Run{facts: facts{Request: request}, revision: strings.ToLower(rand.Text()[:16]), sessions: map[string]*session{}}
	defer func() {
		if err != nil {
			r.Close()
		}
	}()
	var deb []byte
	if request.Package != "" {
		if deb, err = os.ReadFile(request.Package); err != nil {
			return nil, fmt.Errorf("--package: %w", err)
		}
	}
	if r.dir, err = readDirectory(request); err != nil {
		return nil, err
	}
	r.cluster = &cluster{nodes: r.dir.update.Nodes, access: r.dir.update.AccessDuring()}
	for _, part := range []func(context.Context) error{r.listMachines, r.connect, r.lock, r.inspect} {
		if err := cmp.Or(part(ctx), ctx.Err()); err != nil {
			return nil, err
		}
	}
	if refusals(&r.facts) == nil {
		r.onEach(usable(r.facts.machines), func(m *machine, s *session) error { return check(ctx, s, m, deb) })
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if r.plan = decide(&r.facts); r.plan.refusals != nil {
		return nil, errors.New("refused, and nothing was changed:\n  " + strings.Join(r.plan.refusals, "\n  "))
	}
	r.Plan, r.NotDone = r.plan.steps(&r.facts, r.dir.update.Changes), slices.Clone(r.plan.undone)
	r.Warnings = slices.Concat(r.dir.update.Warnings, r.plan.notes)
	return r, nil
}

// Close releases the machines' locks.
func (r *Run) Close() {
	var closing sync.WaitGroup
	for _, s := range r.sessions {
		closing.Go(s.close)
	}
	closing.Wait()
}

func (r *Run) listMachines(ctx context.Context) error {
	f, u := &r.facts, r.dir.update
	if _, err := r.cluster.access.LoadTLS(); err != nil {
		return fmt.Errorf("%s: %w", u.OperatorFile, err)
	}
	if len(r.cluster.access.APIKeys) == 0 {
		r.cluster.access.APIKeys = []string{""} // the client reads HIGHWATER_API_KEY_FILE
	}
	if err := r.dir.checkDropped(ctx, r.cluster.access, f.Remove); err != nil {
		return err
	}
	f.record, f.cas, f.now = r.dir.record, u.Before.CAs, time.Now()
	if chain, err := certs.Read(r.cluster.access.TLS.Cert); err == nil {
		f.clientCert = chain[0]
	}
	for _, n := range u.Nodes {
		before := r.dir.nodes[n.ID]
		f.machines = append(f.machines, &machine{id: n.ID, host: n.Host, before: before, want: u.NodeFiles(n.ID, before)})
	}
	if len(f.Remove) == 0 {
		return nil
	}
	if err := r.cluster.survey(ctx); err != nil {
		return err
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(f.Remove))) {
		if slices.Contains(idsOf(f.machines), id) {
			return fmt.Errorf("--remove: must not name %s, which is also given an address", id)
		}
		fromCluster, _, _ := net.SplitHostPort(r.cluster.member(id).ClusterAddr)
		host, err := setup.ParseHost(id, cmp.Or(f.record.Hosts[id], fromCluster))
		if err != nil {
			return fmt.Errorf("--remove: must name a node of %s or a member, not %s", f.Dir, id)
		}
		f.record.Hosts[id] = host
		f.leaving = append(f.leaving, &machine{id: id, host: host, want: setup.Files{settingsFile: nil, caFile: nil}})
	}
	return nil
}

func (r *Run) allMachines() []*machine { return slices.Concat(r.facts.machines, r.facts.leaving) }

// onEach works on machines concurrently. An error makes only that machine unusable.
func (r *Run) onEach(machines []*machine, work func(*machine, *session) error) {
	var working sync.WaitGroup
	for _, m := range machines {
		s := r.sessions[m.id]
		working.Go(func() {
			if err := work(m, s); err != nil {
				m.failure = err.Error()
			}
		})
	}
	working.Wait()
}

func (r *Run) connect(ctx context.Context) error {
	var mu sync.Mutex
	connected := map[string]*session{}
	// Through a jump host, sshd drops connections once ten wait to authenticate.
	waiting := make(chan struct{}, 8)
	r.onEach(r.allMachines(), func(m *machine, _ *session) error {
		waiting <- struct{}{}
		s, err := connect(ctx, r.facts.SSH.command(m.id, m.host, r.facts.Sudo))
		<-waiting
		if err == nil {
			mu.Lock()
			connected[m.id] = s
			mu.Unlock()
		}
		return err
	})
	r.sessions = connected
	return nil
}

// lock takes the locks in order, so that one of two simultaneous runs gets all.
func (r *Run) lock(ctx context.Context) error {
	host, _ := os.Hostname()
	operator := strings.Join(strings.Fields(cmp.Or(os.Getenv("USER"), "someone")+"@"+host), "_")
	machines := usable(r.allMachines())
	slices.SortFunc(machines, func(a, b *machine) int { return cmp.Compare(a.id, b.id) })
	for _, m := range machines {
		output, err := r.sessions[m.id].run(ctx, step{script: "lock", args: []string{operator + " " + r.revision + " " + m.id}})
		failed, _ := errors.AsType[*stepError](err)
		holder := strings.Fields(output)
		switch {
		case err == nil:
		case failed == nil || failed.code != 75:
			m.failure = err.Error()
		case len(holder) != 3:
			return fmt.Errorf("%w on %s", ErrBusy, m.id)
		case holder[1] == r.revision:
			return fmt.Errorf("ssh leads to the same machine for %s and %s, so nothing was changed", holder[2], m.id)
		default:
			return fmt.Errorf("%w on %s, started by %s", ErrBusy, m.id, holder[0])
		}
	}
	return nil
}

func (r *Run) inspect(ctx context.Context) error {
	f, c := &r.facts, r.cluster
	r.onEach(usable(r.allMachines()), func(m *machine, s *session) error { return inspect(ctx, s, m) })
	// After an interrupted rotation, only the machines may still have the join key that they accept.
	for _, m := range usable(f.machines) {
		if key := settingsOf(m.have)["HIGHWATER_API_KEY"]; key != "" && f.record.knows(m.record) && !slices.Contains(c.access.APIKeys, key) {
			c.access.APIKeys = append(c.access.APIKeys, key)
		}
	}
	_, err := c.await(ctx, min(settleTime, f.Wait), func() bool {
		f.cluster = c.clusterState
		return (c.hasLeader() || !c.exists()) && !slices.ContainsFunc(f.machines, f.runsElsewhere)
	})
	f.setAsideReimaged()
	return err
}
