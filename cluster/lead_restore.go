package cluster

import (
	"slices"
	"time"

	"github.com/highwater/highwater/fsm"
)

const notAllBlocked = "a restore has not blocked every resource of the leases that it ends"

// proposeAll is propose, except that each restore follows the other calls, in entries of its own.
func (p *proposer) proposeAll(calls []*call) bool {
	var restores []*call
	calls = slices.DeleteFunc(calls, func(c *call) bool {
		if c.restores {
			restores = append(restores, c)
		}
		return c.restores
	})
	ok := len(calls) == 0 && len(restores) > 0 || p.propose(calls, p.at)
	for _, c := range restores {
		if ok = ok && p.settle(); !ok {
			c.finish(outcomeNotApplied)
		} else if c.take() {
			ok = p.restore(c)
		}
	}
	return ok
}

// settle empties the window, and advances the time. It also waits until the state can grant, if a restore would have anything to block.
func (p *proposer) settle() bool {
	ok := p.drain() && p.commit(nil, p.at)
	for ok && p.info.Leases+p.info.Waiters > 0 && p.info.Now < p.info.GrantsFrom {
		ok = p.pause(p.until(p.info.GrantsFrom, time.Now())) && p.commit(nil, p.at)
	}
	return ok
}

// restore carries out a call with an fsm.Restore, and blocks the resources of the leases that it ends. It returns false
// if the proposer must stop.
func (p *proposer) restore(c *call) bool {
	command, _ := fsm.DecodeCommand(c.data) // this node has encoded or checked it
	stamp := func(time.Time) int64 { return p.info.Now }
	var first *call
	for commands := range p.node.machine.PlanRestore(command.(fsm.Restore)) {
		calls := make([]*call, len(commands))
		for i, command := range commands {
			calls[i] = ownCall(command)
			calls[i].pausable = false // no client gets the token
		}
		if first == nil {
			first = calls[0]
		}
		if !p.commit(calls, stamp) {
			if first.outcome == outcomeNotApplied {
				c.finish(outcomeNotApplied)
			} else {
				c.finish(outcomeUnknown)
			}
			return false
		}
		if i := slices.IndexFunc(calls, func(own *call) bool { return own != first && own.result.Err != nil }); i >= 0 {
			p.node.logger.Error(notAllBlocked, "error", calls[i].result.Err)
		}
		stamp = p.at
	}
	c.result = first.result
	c.finish(outcomeDone)
	return true
}
