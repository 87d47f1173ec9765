package cluster

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// A new leader's log may lack issued tokens if nodes were restored from earlier copies. The leader can rule that out if
// a majority of the voters is trusted, which means sure to have everything that it ever stored. One of those voters
// then has each committed entry, and all of them accept the leader's log. Otherwise the leader advances the floor above
// any tokens that may have been lost.

// protectInterval is how often a serving leader checks whether the floor must advance.
const protectInterval = 5 * time.Second

// protectTokens runs before a new leader serves, if the nodes' storage may have been rolled back. It advances the floor
// to the automatic floor, so that no lost token is issued again. If the nodes' clocks rule out that advance, or leave
// it uncertain that the new floor is high enough, it logs the reason, and from fsm.LevelRollback on also stores it. It
// returns false if the proposer, which writes the leader's log entries, must stop.
func (p *proposer) protectTokens() bool {
	n := p.node
	done := p.watchStall()
	c := n.readClocks(n.members().Voters())
	for !c.majority && p.pause(maxBackoff) {
		c = n.readClocks(n.members().Voters())
	}
	done()
	advance, doubt := c.protect(p.info)
	var calls []*call
	if p.advanceDue = p.info.Level < fsm.LevelRollback; advance && p.advanceDue {
		calls = append(calls, ownCall(fsm.RaiseFloor{AtLeast: c.floor(), Delay: autoFloorDelay}))
		doubt = cmp.Or(doubt, fmt.Sprintf("sequences can be raised only from feature level %d", fsm.LevelRollback))
	} else if advance {
		calls = append(calls, ownCall(fsm.AdvanceFloor{Floor: c.floor(), Delay: autoFloorDelay}))
	}
	if doubt != "" && !p.advanceDue {
		calls = append(calls, ownCall(fsm.MarkUnprotected{Reason: doubt}))
	}
	// Authority time must not advance in this entry. An expiring lease could otherwise pass to a waiter before the
	// floor rises, with a token that may have been issued before.
	if !c.majority || !p.commit(calls, func(time.Time) int64 { return p.info.Now }) {
		return false
	}
	if advance {
		n.logger.Info("advanced the token floor, because a majority of the nodes has restarted", "floor", int64(c.floor()))
	}
	if doubt != "" {
		n.logger.Error("tokens are not protected against a rollback of storage; serving anyway",
			"reason", doubt, "hint", seeUnprotected)
	}
	return true
}

// keepProtected keeps tokens safe from a rollback of storage while this node leads. It advances the floor in two cases:
//
//   - An advance was due after the election, but the clocks or the feature level did not allow it.
//   - The cluster has been idle for weeks. Its tokens would otherwise fall so far behind the clocks that a leader
//     refuses to advance the floor after a rollback; see maxFloorAdvance.
func (p *proposer) keepProtected() {
	n := p.node
	if p.advanceDue {
		// AdvanceFloor is due, but needs a higher feature level. Try to raise the level now, so that the floor can
		// advance before grants resume.
		p.initLevel()
	}
	for ok := true; ok; ok = p.pause(protectInterval) {
		info := n.machine.Info()
		late := p.advanceDue || info.Unprotected != ""
		idle := followsClock(info) && lease.AutoFloor(n.cfg.Now().Unix()) > info.Ceiling+maxFloorLag
		if info.Level < fsm.LevelRollback || !late && !idle {
			continue
		}
		c := n.readClocks(n.members().Voters())
		if _, doubt := c.protect(n.machine.Info()); !c.majority || doubt != "" {
			continue
		}
		if _, got := p.command(fsm.AdvanceFloor{Floor: c.floor(), Delay: autoFloorDelay}); got == outcomeDone && late {
			p.advanceDue = false
			n.logger.Warn("advanced the token floor late", "floor", int64(c.floor()), "hint", seeRollback)
		} else if got == outcomeDone {
			n.logger.Info("advanced the token floor after a long idle time", "floor", int64(c.floor()))
		}
	}
}

const (
	floorRetry = time.Second
	// autoFloorDelay is how long grants pause after an automatic floor is set, in ms of authority time. That floor
	// changes only once a second, so without the pause, two clusters that are formed in quick succession could issue
	// the same tokens. The extra millisecond allows for rounding.
	autoFloorDelay = 1001
)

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
		case got == outcomeRefused:
			// Retry: the leader's queue of requests may be full of requests that are waiting for the floor.
			continue
		case got != outcomeDone:
			// This proposer has stopped writing log entries, so give up. The next proposer, on this node or on a new
			// leader, tries again.
		case result.Err != nil:
			n.fail(fmt.Errorf("--token-floor: %w", result.Err))
		default:
			n.logger.Info("set the token floor", "floor", int64(command.Floor))
		}
		return
	}
}

// chooseFloor returns the command that sets the floor according to --token-floor. For the automatic floor, a majority
// of the nodes must report their clocks, and no reported clock may disagree with this node's. It does no harm if the
// command commits late: a cluster that replaces this one reads a later time, and so computes a higher floor.
func (n *leadLayer) chooseFloor() (fsm.SetFloor, error) {
	var generation lease.Generation
	rand.Read(generation[:])
	if !n.cfg.AutoFloor {
		return fsm.SetFloor{Floor: n.cfg.TokenFloor, Generation: generation}, nil
	}
	if c := n.readClocks(n.members()); c.err != nil || !c.majority {
		return fsm.SetFloor{}, cmp.Or(c.err, errors.New("--token-floor: auto requires a majority of clocks, but fewer responded"))
	}
	floor := lease.AutoFloor(n.cfg.Now().Unix())
	if floor > lease.MaxToken {
		return fsm.SetFloor{}, fmt.Errorf("--token-floor: auto gives %d at %s, above the largest token, %d",
			floor, n.cfg.Now().UTC().Format(time.RFC3339), int64(lease.MaxToken))
	}
	return fsm.SetFloor{Floor: floor, Delay: autoFloorDelay, Generation: generation}, nil
}
