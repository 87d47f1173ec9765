package recovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// ReadFacts reads from a paused cluster what a recovery plan is computed from: the state of the recovery, the state of
// the pause, and the sequences. The caller adds the guards' marks.
func ReadFacts(ctx context.Context, c *client.Client) (facts Facts, err error) {
	if facts.Recovery, err = c.Recovery(ctx); err != nil {
		return facts, err
	}
	if facts.Pause, err = c.Pause(ctx); err != nil {
		return facts, err
	}
	for q, err := range c.Sequences(ctx, "") {
		if err != nil {
			return facts, err
		}
		facts.Sequences = append(facts.Sequences, q)
	}
	return facts, nil
}

// CarryOut applies a plan. It is safe to interrupt at any point. Its first step atomically raises the floor and freezes
// each sequence that needs a start value, and a sequence stays frozen until a later step starts it.
func CarryOut(ctx context.Context, c *client.Client, p *Plan) error {
	bounded, err := raisePlannedFloor(ctx, c, p)
	if err != nil {
		return err
	}
	for _, s := range p.Sequences {
		if !s.Starts() {
			continue
		}
		_, err := c.StartSequence(ctx, lease.StartRequest{Name: s.Name, Start: s.Start})
		if errors.Is(err, lease.ErrSequenceExists) {
			err = checkRivalStart(ctx, c, s, bounded)
		}
		if bad, ok := errors.AsType[*lease.Error](err); ok && bad.LowestStart != 0 {
			return hint.With(lease.BadRequest("--sequence", "the start of %q %s", s.Name, bad.Detail), ChooseStart)
		} else if err != nil {
			return fmt.Errorf("--sequence %s=%d: %w", s.Name, s.Start, err)
		}
	}
	return nil
}

// raisePlannedFloor raises the floor if the plan says so. The same request gives the cluster the sequences' planned
// start values. bounded reports whether the cluster has accepted those values, and so now refuses any lower start.
func raisePlannedFloor(ctx context.Context, c *client.Client, p *Plan) (bounded bool, _ error) {
	if !p.RaisesFloor {
		return false, nil
	}
	// Read the recovery's state again, to learn whether the request below will take effect. The cluster can ignore that
	// request if another run of this command has finished the recovery while this run waited for the user to confirm.
	before, err := c.Recovery(ctx)
	if err != nil {
		return false, err
	}
	bounded = !before.Finished || p.Floor > before.LastToken
	request := lease.FinishRequest{FloorRequest: lease.FloorRequest{AtLeast: p.Floor}, Starts: p.LowestStarts()}
	now, err := c.FinishRecoveryWithStarts(ctx, request)
	if err != nil {
		return false, err
	}
	p.Floor = now.Floor
	return bounded, nil
}

// checkRivalStart handles a sequence that another caller has started first, as an application can in a cluster without API
// keys. It returns an error unless the sequence's next value is known to be at least the planned start.
func checkRivalStart(ctx context.Context, c *client.Client, s Sequence, bounded bool) error {
	live, err := c.Sequence(ctx, s.Name)
	const started = "another caller has just started it at "
	switch {
	case err != nil:
		return err
	case live.Issued && live.Last+1 < s.Start:
		return &lease.Error{Code: lease.CodeSequenceExists, Detail: started + (live.Last + 1).String()}
	case !live.Issued && !bounded:
		return &lease.Error{Code: lease.CodeSequenceExists, Detail: started + "a value that the cluster does not report"}
	}
	return nil
}
