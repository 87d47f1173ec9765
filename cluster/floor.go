package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

const (
	floorTimeout = 2 * time.Second // for reading the other nodes' clocks
	floorRetry   = time.Second
	// autoFloorDelay is the pause before grants above a new floor, in ms of authority time: the automatic
	// floor's resolution of one second, plus rounding.
	autoFloorDelay = 1001
)

// RaiseFloor makes all new tokens exceed r.AtLeast, and returns when grants have resumed. A floor can never
// be lowered, so one far above the automatic floor requires r.Force.
func (n *Node) RaiseFloor(ctx context.Context, r lease.FloorRequest) (lease.Floor, error) {
	if err := r.Check(); err != nil {
		return lease.Floor{}, err
	}
	if !r.Force {
		auto, err := n.autoFloor()
		if err != nil { // the clocks cannot be trusted
			auto = n.machine.Info().LastToken
		}
		if limit := auto + lease.MaxRaise; r.AtLeast > limit {
			return lease.Floor{}, floorTooHigh("at_least", limit)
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

// awaitGranting waits until grants resume after a committed change, so its errors never say "not applied".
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

// setFloor gives a new cluster its token floor. Nothing is granted before that.
func (p *proposer) setFloor() {
	n := p.node
	var logged time.Time
	for ok := true; ok; ok = p.pause(floorRetry) {
		command, err := n.chooseFloor()
		if err != nil {
			if time.Since(logged) >= logInterval {
				logged = time.Now()
				n.logError("cannot set the token floor; grants are suspended", err)
			}
			continue
		}
		switch result, got := p.command(command); {
		case got == outcomeRefused: // the queue may be full of calls that wait for the floor
			continue
		case got != outcomeDone: // the proposer has stopped
		case result.Err != nil:
			n.fail(fmt.Errorf("--token-floor: %w", result.Err))
		default:
			n.logger.Info("set the token floor", "floor", int64(command.Floor))
		}
		return
	}
}

// chooseFloor applies --token-floor. The automatic floor requires a majority of clocks to agree and none to
// disagree. A delay before it commits is harmless, because any later cluster reads a higher one.
func (n *Node) chooseFloor() (fsm.SetFloor, error) {
	var generation lease.Generation
	rand.Read(generation[:])
	if !n.cfg.AutoFloor {
		return fsm.SetFloor{Floor: n.cfg.TokenFloor, Generation: generation}, nil
	}
	members := n.members()
	_, agree, err := n.readClocks(members)
	if err != nil {
		return fsm.SetFloor{}, err
	}
	if agree <= len(members)/2 {
		return fsm.SetFloor{}, fmt.Errorf("--token-floor: auto requires a majority of clocks, but %d of %d responded",
			agree, len(members))
	}
	floor := lease.AutoFloor(n.cfg.Now().Unix())
	if floor > lease.MaxToken {
		return fsm.SetFloor{}, fmt.Errorf("--token-floor: auto gives %d at %s, above the largest token, %d",
			floor, n.cfg.Now().UTC().Format(time.RFC3339), int64(lease.MaxToken))
	}
	return fsm.SetFloor{Floor: floor, Delay: autoFloorDelay, Generation: generation}, nil
}

// autoFloor returns the current automatic floor, unless this node's clock is unset or another disagrees.
func (n *Node) autoFloor() (lease.Token, error) {
	if _, _, err := n.readClocks(n.members()); err != nil {
		return 0, err
	}
	return lease.AutoFloor(n.cfg.Now().Unix()), nil
}

// readClocks counts the members, including this one, whose wall clocks agree, and returns the latest of their readings.
// Any disagreement is an error.
func (n *Node) readClocks(members member.List) (latest time.Time, agree int, _ error) {
	if err := peer.CheckClock(n.cfg.Now()); err != nil {
		return latest, 0, err
	}
	ctx, cancel := context.WithTimeout(n.ctx, floorTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	var wrong error
	latest, agree = n.cfg.Now(), 1
	for _, m := range members.Without(n.cfg.NodeID) {
		wg.Go(func() {
			before := n.cfg.Now()
			status, err := n.network.StatusOf(ctx, m.ServerID(), m.ClusterAddr)
			after := n.cfg.Now()
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				return
			}
			if skew := status.ClockSkew(before, after); skew > peer.MaxClockSkew {
				wrong = fmt.Errorf("--token-floor: auto requires clocks within %v, but node %s differs by %v",
					peer.MaxClockSkew, m.ID, skew.Round(time.Second))
				return
			}
			agree++
			if theirs := time.UnixMilli(status.WallMS); theirs.After(latest) {
				latest = theirs
			}
		})
	}
	wg.Wait()
	return latest, agree, hint.With(wrong, "synchronize the clocks")
}
