package cluster

import (
	"context"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// RaiseFloor makes all new tokens exceed r.AtLeast, and returns when grants have resumed. A floor can never be lowered,
// so a value far above the automatic floor requires r.Force.
//
// If the automatic floor is over 180 days' worth of tokens ahead of the state, a leader distrusts the clocks and does
// not advance the floor by itself. Tokens could then repeat after a rollback of storage. In that case, unless r.Force
// is set, RaiseFloor takes the operator's request as confirmation of the clocks, and raises the floor at least to the
// automatic floor.
func (n *Node) RaiseFloor(ctx context.Context, r lease.FloorRequest) (lease.Floor, error) {
	if err := r.Check(); err != nil {
		return lease.Floor{}, err
	}
	if !r.Force {
		auto, err := n.autoFloor()
		if err != nil {
			// The clocks are unset or disagree, so the automatic floor is unknown. Measure the limit on the raise from
			// the last token instead.
			auto = n.machine.Info().LastToken
		}
		if limit := auto + lease.MaxRaise; r.AtLeast > limit {
			return lease.Floor{}, floorTooHigh("at_least", limit)
		}
		if info := n.machine.Info(); followsClock(info) && auto > info.Ceiling+maxFloorAdvance {
			r.AtLeast = max(r.AtLeast, auto)
		}
	}
	command := fsm.RaiseFloor{AtLeast: r.AtLeast, Delay: autoFloorDelay}
	if _, err := n.write(ctx, command); err != nil {
		return lease.Floor{}, err
	}
	return n.awaitGranting(ctx)
}

func floorTooHigh(field string, limit lease.Token) error {
	e := lease.BadRequest(field, "must be at most %d, 2^40 above the automatic floor or last token", limit)
	e.Procedure = "a floor can never be lowered; if the number is correct, use --force"
	return e
}

// awaitGranting waits until grants resume after a change of the floor, and returns the floor. The change is already
// committed, so the errors never say "not applied".
func (n *Node) awaitGranting(ctx context.Context) (lease.Floor, error) {
	for {
		floor, err := n.GetFloor(ctx)
		if err != nil {
			return floor, n.failure(ctx, err, true)
		}
		if floor.Held == 0 {
			return floor, nil
		}
		select {
		case <-time.After(floor.Held):
		case <-ctx.Done():
			return floor, ctx.Err()
		case <-n.ctx.Done():
			return floor, n.failure(ctx, errStopping, true)
		}
	}
}

// autoFloor returns the current automatic floor, unless this node's clock is unset or another node's clock disagrees.
func (n *Node) autoFloor() (lease.Token, error) {
	if err := n.readClocks(n.members()).err; err != nil {
		return 0, err
	}
	return lease.AutoFloor(n.cfg.Now().Unix()), nil
}
