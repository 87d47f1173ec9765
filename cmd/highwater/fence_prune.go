package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

type fencePrune struct {
	targetCommand
	endpointFlags
	OlderThan     time.Duration `default:"24h" help:"Keep the marks that were raised more recently, such as 12h or 7d."`
	LockTimeout   time.Duration `default:"1s" env:"-" help:"How long each of five attempts waits for open transactions. New writers can wait behind it."`
	DryRun        bool          `help:"Check and count, but change nothing."`
	OnlyCluster   bool          `env:"-" help:"Confirm that no writer uses another cluster, if the command cannot tell that the marks come from this cluster."`
	ReopenInserts bool          `env:"-" help:"Prune although tables with --allow-insert then accept inserts without a token for the pruned resources."`
}

// Help is shown by kong.
func (*fencePrune) Help() string {
	return `Raises the minimum mark above the removed marks, so that old tokens stay rejected. Live leases
keep working. Name the cluster that all writers use, with an API key that has read:*.

  highwater fence prune postgres://admin@db/shop --endpoints https://hw:8400 --dry-run`
}

// pruneResult is the result of fence prune.
type pruneResult struct {
	Authority string `json:"authority"`
	DryRun    bool   `json:"dry_run"`
	fence.Pruned
}

// Validate is called by kong.
func (p *fencePrune) Validate() error {
	// Refuse zero, which is ambiguous: the guard's package would use its default, but PostgreSQL means no limit by it.
	if p.LockTimeout == 0 {
		return lease.BadRequest("--lock-timeout", "must be from 1ms to 24h")
	}
	return nil
}

// Run removes old marks, or counts them.
func (p *fencePrune) Run(ctx context.Context, out *streams) error {
	c, err := p.client()
	if err != nil {
		return err
	}
	pruned, err := p.Target.Prune(ctx, fence.Prune{
		Cluster: c, OlderThan: p.OlderThan, DryRun: p.DryRun, OnlyCluster: p.OnlyCluster, ReopenInserts: p.ReopenInserts,
		LockTimeout: p.LockTimeout, Progress: pruneProgress(out),
	})
	if err != nil {
		return flagOf(err)
	}
	result := pruneResult{describeCluster(ctx, c, p.Endpoints), p.DryRun, pruned}
	return out.print(result, result.print)
}

// pruneProgress returns a function that prints a prune's progress: when removal begins, and otherwise at most once a
// second.
func pruneProgress(out *streams) func(fence.Pruned) {
	shown, removing := time.Now(), false
	return func(p fence.Pruned) {
		if time.Since(shown) < time.Second && removing == (p.Prunable > 0) {
			return
		}
		if shown, removing = time.Now(), p.Prunable > 0; removing {
			out.note("removing marks: %d of %d", p.Removed, p.Prunable)
		} else {
			out.note("reading marks: %d", p.Marks)
		}
	}
}

func (r pruneResult) print(w io.Writer) {
	fmt.Fprintf(w, "asked %s\n", r.Authority)
	switch {
	case r.Prunable == 0:
		fmt.Fprintf(w, "nothing to remove; marks kept as recent, leased or the highest: %d\n", r.Marks)
		return
	case r.DryRun:
		fmt.Fprintf(w, "would remove %d of %d marks; names without one would start at %d\n", r.Prunable, r.Marks, r.Least)
	default:
		fmt.Fprintf(w, "removed %d of %d marks; names without one start at %d\n", r.Removed, r.Marks, r.Least)
	}
	fmt.Fprintf(w, "live leases with a lower token, which keep working: %d\n", r.Live)
}
