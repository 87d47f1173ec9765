package lostquorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// finishRecovery does the work of highwater finish-recovery: it raises the floor, and starts the sequences. It does not
// repeat that work once the recovery has reached the phase Confirmed, because the sequences may then have issued
// values.
func (r *Run) finishRecovery(ctx context.Context) error {
	f := r.Site.Facts()
	missing := f.missingFlags()
	switch grants := r.Cluster.Grants(); {
	case grants && missing != nil:
		return errors.New(tooLateFor(missing))
	case !grants && (missing != nil || f.Lineage.Recovery.Phase < Confirmed):
		if err := r.raiseFloorAndStarts(ctx); err != nil {
			return StaysPaused(err)
		}
	}
	if f.Lineage.Starts == nil {
		f.Lineage.Starts = map[string]lease.Token{}
	}
	for _, s := range f.Starts {
		f.Lineage.Starts[s.Name] = s.Value
	}
	return Save(ctx, r.Site, func(record *Record) { record.Phase, record.Flags = Confirmed, append(record.Flags, missing...) })
}

// raiseFloorAndStarts raises the floor and starts the sequences, if the user confirms that.
func (r *Run) raiseFloorAndStarts(ctx context.Context) error {
	c, request := r.Cluster, r.Site.Facts().Request
	found, err := c.API.ReadPausedCluster(ctx, c.Access, c.URLs(false))
	if err != nil {
		return err
	}
	if found.Guards, err = request.Marks(ctx, c.Access.LoadTLS); err != nil {
		return err
	}
	if request.TokenFloor != 0 {
		found.Guards = append(found.Guards, recovery.GuardMark{Target: "--token-floor", Mark: request.TokenFloor})
	}
	if r.Continuation, err = found.Plan(request.Starts); err != nil {
		return err
	}
	request.Show(r.Continuation)
	if err := r.Continuation.CheckSequences(); err != nil {
		return err
	}
	if !request.Confirm(ctx) {
		return cmp.Or(ctx.Err(), errors.New("check that every guard and sequence is named, and run the same command with --resume"))
	}
	if err := r.Site.CheckLocks(ctx); err != nil {
		return err
	}
	if err := c.API.Finish(ctx, c.Access, c.URLs(false), r.Continuation); err != nil {
		return err
	}
	r.Frozen = r.Continuation.NeedStart
	return nil
}

// StaysPaused wraps an error that keeps the new cluster from resuming.
func StaysPaused(err error) error {
	return fmt.Errorf("the new cluster stays paused: %s", strings.TrimSuffix(errtext.Explain(err)+"; "+hint.Of(err), "; "))
}

// resume ends the new cluster's pause. It first waits to see whether applications try to start a sequence, which could
// repeat values and so keeps the cluster paused. That wait must precede Site.PrepareResume, after which a node that
// restarts may no longer be paused.
func (r *Run) resume(ctx context.Context) error {
	c := r.Cluster
	if !c.Grants() {
		if err := c.API.Listen(ctx, c.Access, c.URLs(false), r.Progress); err != nil {
			return StaysPaused(err)
		}
	}
	if err := r.Site.PrepareResume(ctx); err != nil {
		return err
	}
	if err := c.Survey(ctx); err != nil {
		return err
	}
	var urls []string
	for _, n := range c.Nodes {
		if slices.Contains(c.Paused(), n.ID) && r.Site.Facts().Lineage.Made(c.Views[n.ID].ClusterID) {
			urls = append(urls, n.URL)
		}
	}
	if urls == nil {
		return nil
	}
	if err := c.API.Resume(ctx, c.Access, urls); err != nil {
		return fmt.Errorf("the recovery is finished, but not every node was resumed: %s", errtext.Explain(err))
	}
	r.Progress("resumed the cluster")
	return nil
}
