package server

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/lease"
)

// SeePaused refers an operator to the manual.
const SeePaused = "see Nodes are paused in docs/incidents.md"

// errPaused has the code no-leader, because every released client takes that code as not applied, and tries another
// node.
var errPaused = &lease.Error{
	Code: lease.CodeNoLeader, Applied: lease.AppliedNo, Detail: "grants are paused on this node", Procedure: SeePaused,
}

// pause keeps a node from returning new tokens and sequence values. It comes from --paused or from the data directory.
// A pause begins only when the process starts, so no request is in flight then.
//
// A node with --paused is paused again at every start, even after it was resumed. The resume is not stored, because a
// disk that is restored from a backup would bring it back, and would skip a pause that is needed.
type pause struct {
	active atomic.Bool
	logger hclog.Logger
}

func newPause(active bool, logger hclog.Logger, registry *prometheus.Registry) *pause {
	p := &pause{logger: logger}
	if active {
		p.begin()
	}
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "highwater_paused", Help: "1 from a start with --paused, or after recover, until the node is resumed.",
	}, func() float64 { return float64(len(p.warnings())) }))
	return p
}

func (p *pause) begin() {
	if !p.active.Swap(true) {
		p.logger.Warn("grants are paused until highwater resume; finish the recovery first", "hint", SeePaused)
	}
}

func (p *pause) warnings() []string {
	if !p.active.Load() {
		return nil
	}
	return []string{"grants are paused; " + SeePaused}
}

func (a authority) Resume() (wasPaused bool) {
	if wasPaused = a.pause.active.Swap(false); wasPaused {
		a.pause.logger.Info("resumed grants")
	}
	return wasPaused
}

func (a authority) CheckPause() error {
	if a.pause.active.Load() {
		return errPaused
	}
	return a.Node.CheckPause()
}

func (a authority) Acquire(ctx context.Context, r lease.AcquireRequest) (lease.Lease, error) {
	if a.pause.active.Load() {
		return lease.Lease{}, errPaused
	}
	return a.Node.Acquire(ctx, r)
}

func (a authority) Next(ctx context.Context, r lease.NextRequest) (values lease.Range, err error) {
	err = errPaused
	if !a.pause.active.Load() {
		values, err = a.Node.Next(ctx, r)
	}
	if err != nil && a.CheckPause() != nil {
		a.NoteRefusedNext(r.Name)
	}
	return values, err
}

func (a authority) Batch(ctx context.Context, r lease.BatchRequest) (results []lease.OperationResult, err error) {
	issues := func(o lease.Operation) bool { return o.Renew == nil && o.Release == nil }
	err = errPaused
	if !a.pause.active.Load() || !slices.ContainsFunc(r.Operations, issues) {
		results, err = a.Node.Batch(ctx, r)
	}
	if err != nil && a.CheckPause() != nil {
		for _, o := range r.Operations {
			if o.Next != nil && o.Next.Check() == nil {
				a.NoteRefusedNext(o.Next.Name)
			}
		}
	}
	return results, err
}
