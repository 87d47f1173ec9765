package peer

import (
	"time"

	"github.com/hashicorp/raft"
)

// A copy of a data directory that starts while the original is down is taken for a member that has moved. When the
// original returns, new dials reach it through DNS, but open connections would keep the copy in the quorum. So the copy's
// next call is refused, and it exits.

// guessedRun is what a node knows about the processes of one member that responded at a guess.
type guessedRun struct {
	run       string    // the latest, until DNS confirms an address
	since     time.Time // its first response
	displaced string    // one that was the latest when another responded at the address in DNS
}

// after returns the state after a response. The response to an earlier dial can be from a process that has exited.
func (g guessedRun) after(run string, at target, dialed time.Time) guessedRun {
	switch {
	case at.guess && run != g.run:
		g.run, g.since = run, time.Now()
	case at.guess:
	case run == g.run:
		g.run = ""
	case g.run != "" && dialed.After(g.since):
		g.run, g.displaced = "", g.run
	}
	return g
}

// noteResponse records that the process run of a member has responded at a target of its configured address.
func (n *Network) noteResponse(id raft.ServerID, run string, at target, dialed time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.guessed[id] = n.guessed[id].after(run, at, dialed)
}

func (n *Network) isDisplaced(caller Status) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return caller.Run != "" && caller.Run == n.guessed[caller.ServerID].displaced
}
