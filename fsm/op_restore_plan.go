package fsm

import (
	"iter"

	"github.com/highwater/highwater/lease"
)

// Restore itself starts no blocks, because replicas of earlier releases would then differ. So the leader follows it with
// commands that they all know. These grant each resource with a minimum hold, end that lease at once, and only then raise
// the floor, which pauses grants. No client gets the tokens of those leases.

// blockBytes is about the size of the commands for one block, without its names.
const blockBytes = 128

// planRestore is [Machine.PlanRestore]. An entry has about Chunk bytes.
func (s *State) planRestore(c Restore) iter.Seq[[]Command] {
	only := func(commands ...Command) iter.Seq[[]Command] {
		return func(yield func([]Command) bool) { yield(commands) }
	}
	raise := AdvanceFloor{Floor: max(c.AtLeast, 1), Delay: c.Delay}
	switch _, err := c.check(s); {
	case s.level < LevelRollback || err != nil:
		return only(c)
	case s.generation == c.Generation && s.floor < c.AtLeast: // an earlier leader has committed only the first entries
		return only(c, raise)
	case s.generation == c.Generation:
		return only(c)
	}
	blocks := s.uncoveredBlocks()
	if len(blocks) == 0 {
		return only(c)
	}
	minHolds, session := s.minHolds.Copy(), lease.SessionID{1} // the restore ends all others
	c.AtLeast, c.Delay = 0, 0
	return func(yield func([]Command) bool) {
		for commands := []Command{c}; len(blocks) > 0; commands = nil {
			commands = append(commands, CreateSession{ID: session, Holder: lease.RestoreHolder, TTL: lease.MinTTL.Milliseconds()})
			for size := 0; len(blocks) > 0 && size < Chunk; blocks = blocks[1:] {
				b := blocks[0]
				if _, ok := minHolds.Get(b.token); ok {
					commands = append(commands, Revoke{Resource: b.Resources[0], Token: b.token, Caller: lease.Caller{Name: b.Owner}})
				}
				commands, size = append(commands, b.acquire(session)), size+blockBytes+len(b.Owner)
				for _, name := range b.Resources {
					size += len(name)
				}
			}
			commands = append(commands, EndSession{ID: session})
			if len(blocks) == 0 {
				commands = append(commands, raise)
			}
			if !yield(commands) {
				return
			}
		}
	}
}

// acquire returns the command that starts b. It has to wait for a lock delay, and its lease then expires by itself.
func (b Block) acquire(session lease.SessionID) Acquire {
	c := Acquire{
		Resources: b.Resources, Holder: lease.RestoreHolder, Caller: lease.Caller{Name: b.Owner},
		MinHold: int32(min(b.For-millis(b.delay), lease.MaxMinHold).Milliseconds()),
	}
	if b.delay == 0 {
		c.Session = session
	} else {
		c.TTL, c.Wait, c.Request, c.Node = lease.MinTTL.Milliseconds(), lease.MaxWait.Milliseconds(), b.request(), blockNode
	}
	return c
}
