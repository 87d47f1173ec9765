package cluster

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// A node cannot tell a restart from a start on an earlier copy of its directory. So a new leader trusts its log only if
// a majority of the voters has caught up with a serving leader since starting, and has kept its log since then. One of
// them stored each committed entry, and all of them accept the leader's log. Otherwise the leader advances the floor.

const (
	// maxFloorAdvance is how far the clocks may be ahead of the state's rate limit, which falls behind them while the
	// cluster is down. It protects the floor from clocks that agree on the wrong year.
	maxFloorAdvance = 180 * 24 * time.Hour
	// protectRetry is how often the leader of an unprotected cluster reads the clocks again.
	protectRetry = 5 * time.Second

	seeRollback = "see Volumes or machines were restored from snapshots in docs/incidents.md"
)

var (
	errFewClocks   = errors.New("no majority of the voters has reported its clock")
	errLevelTooLow = fmt.Errorf("sequences can be raised only from feature level %d", fsm.LevelRollback)
)

// catchUpRecord remembers the last serving leader with which this process has caught up.
type catchUpRecord struct {
	mu   sync.Mutex
	term uint64
	// It has caught up with the leader of pendingTerm once it has applied pendingIndex in that term.
	pendingTerm, pendingIndex uint64
}

// catchUpWith records that the leader of term was serving, and had applied index.
func (n *Node) catchUpWith(term, index uint64) {
	c := &n.freshness.catchUp
	c.mu.Lock()
	if term > c.pendingTerm { // an earlier index of the same term is reached sooner
		c.pendingTerm, c.pendingIndex = term, index
	}
	c.mu.Unlock()
	n.caughtUpIn()
}

// caughtUpIn returns the term of the last serving leader with which this process has caught up. It returns 0 if there
// is none, or if a later leader has replaced part of the log.
func (n *Node) caughtUpIn() uint64 {
	r := n.raft.Load()
	if r == nil {
		return 0
	}
	applied := n.machine.Info().Index
	c := &n.freshness.catchUp
	c.mu.Lock()
	defer c.mu.Unlock()
	if applied >= c.pendingIndex && r.CurrentTerm() == c.pendingTerm { // a later leader may have other entries there
		c.term = c.pendingTerm
	}
	if c.term < n.transport.RewrittenIn() {
		return 0
	}
	return c.term
}

// isCaughtUp interprets a voter's status. Older versions do not report it, and an upgrade must not advance the floor.
func isCaughtUp(s peer.Status) bool { return s.CaughtUpIn != 0 || s.FeatureLevel < fsm.LevelRollback }

// followsClock reports whether the tokens are in the range of the automatic floor. Smaller ones are never advanced,
// because users may store them in columns that are too narrow for it.
func followsClock(info fsm.Info) bool { return info.Floor >= peer.EarliestFloor }

// protectTokens advances the floor, or records why that is impossible. It runs before the leader serves, and returns
// false if the proposer must stop.
func (p *proposer) protectTokens() bool {
	n := p.node
	done := p.watchStall()
	floor, err := n.advancedFloor()
	for err == errFewClocks && p.pause(maxBackoff) {
		floor, err = n.advancedFloor()
	}
	done()
	var command fsm.Command
	switch {
	case err == errFewClocks:
		return false
	case p.info.Level >= fsm.LevelRollback && err == nil:
		command = fsm.AdvanceFloor{Floor: floor, Delay: autoFloorDelay}
	case p.info.Level >= fsm.LevelRollback:
		command = fsm.MarkUnprotected{Reason: err.Error()}
	case err == nil:
		command, err = fsm.RaiseFloor{AtLeast: floor, Delay: autoFloorDelay}, errLevelTooLow
		fallthrough
	default:
		p.unprotected.Store(new(err.Error())) // the log cannot hold it yet
	}
	// Time must not advance in this entry, or an expiry could grant an old token to a waiter first.
	if command != nil && !p.commit([]*call{ownCall(command)}, func(time.Time) int64 { return p.info.Now }) {
		return false
	}
	if err != nil {
		n.logger.Error("tokens are not protected against a rollback of storage; serving anyway",
			"reason", err, "hint", seeRollback)
	} else {
		n.logger.Info("advanced the token floor, because a majority of the nodes has restarted", "floor", int64(floor))
	}
	return true
}

// retryProtection advances the floor of an unprotected cluster as soon as that is possible.
func (p *proposer) retryProtection() {
	n := p.node
	if p.unprotected.Load() != nil {
		p.initLevel() // in time for the end of the pause, if all members respond
	}
	for ok := true; ok && n.unprotected() != ""; ok = p.pause(protectRetry) {
		if n.machine.Info().Level < fsm.LevelRollback {
			continue
		}
		var command fsm.Command
		floor, err := n.advancedFloor()
		if err == nil {
			command = fsm.AdvanceFloor{Floor: floor, Delay: autoFloorDelay}
		} else if p.unprotected.Load() != nil {
			command = fsm.MarkUnprotected{Reason: err.Error()}
		} else {
			continue
		}
		if _, got := p.command(command); got != outcomeDone {
			continue
		}
		p.unprotected.Store(nil)
		if err == nil {
			n.logger.Warn("advanced the token floor late", "floor", int64(floor), "hint", seeRollback)
		}
	}
}

// advancedFloor returns a floor above every token that any branch of the log can have issued, or why there is none.
func (n *Node) advancedFloor() (lease.Token, error) {
	voters := n.members().Voters()
	// The latest clock, because that node may have set the floor of the lost branch.
	latest, agree, err := n.readClocks(voters)
	info, floor := n.machine.Info(), lease.AutoFloor(latest.Unix())
	clock := latest.UTC().Format(time.RFC3339)
	switch {
	case err != nil:
		return 0, errors.New(strings.Replace(err.Error(), "--token-floor: auto", "the automatic floor", 1))
	case agree <= len(voters)/2:
		return 0, errFewClocks
	case floor < info.LastToken:
		return 0, fmt.Errorf("the last token, %d, is above the automatic floor for %s", info.LastToken, clock)
	case floor > min(lease.MaxToken, info.Ceiling+lease.Token(maxFloorAdvance/time.Second)<<lease.FloorShift):
		return 0, fmt.Errorf("the clocks show %s, more than %d days after the time of the stored state",
			clock, maxFloorAdvance/(24*time.Hour))
	}
	return floor, nil
}

// unprotected returns why tokens or sequence values may repeat if storage was rolled back, or "".
func (n *Node) unprotected() string {
	if p := n.leader.proposer.Load(); p != nil {
		if reason := p.unprotected.Load(); reason != nil {
			return *reason
		}
	}
	return n.machine.Info().Unprotected
}
