package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/lease"
)

const (
	// maxFloorAdvance limits an automatic advance of the floor, so that clocks that agree on the wrong year cannot use
	// up the tokens. It is measured from fsm.Info.Ceiling, the highest token that may have been issued by now. That
	// value rises by lease.TokensPerSecond with each second of authority time, and so falls behind the clocks while the
	// cluster is down or idle.
	maxFloorAdvance = 180 * tokensPerDay
	// maxFloorLag is how far fsm.Info.Ceiling, the highest token that may have been issued by now, may fall behind the
	// automatic floor before the leader advances the floor. Ceiling rises only with authority time, so it falls behind
	// in an idle cluster.
	maxFloorLag  = 30 * tokensPerDay
	tokensPerDay = lease.Token(24*60*60) * lease.TokensPerSecond

	seeRollback    = "see Volumes or machines were restored from snapshots in docs/incidents.md"
	seeUnprotected = "see Tokens are not protected in docs/incidents.md"
)

// clocks summarizes the wall clocks of some members.
type clocks struct {
	// now is the time from which the automatic floor is computed. It is the latest of the members' clock readings,
	// ignoring any that is more than peer.MaxClockSkew ahead of the time that a majority has reached. So a minority of
	// wrong clocks cannot move it much. The latest reading is chosen because that clock may have set a floor that a
	// rollback of storage has erased.
	now      time.Time
	majority bool  // a majority of the members has responded
	err      error // set if this node's clock is unset, or another node's differs from it
}

func (c clocks) floor() lease.Token { return lease.AutoFloor(c.now.Unix()) }

// readClocks queries the clocks of members, which include this node.
func (n *viewLayer) readClocks(members member.List) clocks {
	return n.clocksOf(members, n.survey(members))
}

func (n *viewLayer) clocksOf(members member.List, others map[string]peer.Status) clocks {
	own := n.cfg.Now().Round(0)
	c, all := clocks{majority: len(others)+1 >= quorum.Of(len(members)), err: peer.CheckClock(own)}, []time.Time{own}
	for _, id := range slices.Sorted(maps.Keys(others)) {
		all = append(all, others[id].Clock())
		if skew := others[id].Clock().Sub(own).Abs(); skew > peer.MaxClockSkew && c.err == nil {
			c.err = hint.With(fmt.Errorf("--token-floor: auto requires clocks within %v, but node %s differs by %v",
				peer.MaxClockSkew, id, skew.Round(time.Second)), "synchronize the clocks")
		}
	}
	slices.SortFunc(all, func(a, b time.Time) int { return b.Compare(a) })
	reached := all[min(quorum.Of(len(members)), len(all))-1]
	c.now = all[slices.IndexFunc(all, func(t time.Time) bool { return t.Sub(reached) <= peer.MaxClockSkew })]
	return c
}

// protect decides how to keep tokens unique after a possible rollback of storage. advance reports whether the floor can
// rise to the automatic floor of these clocks. doubt, unless empty, says why the floor may still be below a token that
// was issued and then lost.
func (c clocks) protect(info fsm.Info) (advance bool, doubt string) {
	switch at := c.now.UTC().Format(time.RFC3339); {
	case c.floor() < info.LastToken:
		doubt = fmt.Sprintf("the last token, %d, is above the automatic floor for %s", info.LastToken, at)
	case c.floor() > min(lease.MaxToken, info.Ceiling+maxFloorAdvance):
		doubt = fmt.Sprintf("the clocks show %s, more than %d days after the time of the stored state",
			at, maxFloorAdvance/tokensPerDay)
	}
	advance = doubt == ""
	if c.err != nil {
		doubt = strings.Replace(c.err.Error(), "--token-floor: auto", "the automatic floor", 1)
	}
	return advance, doubt
}

// followsClock reports whether the cluster's tokens are in the range of the automatic floor. A leader never advances
// the floor of a cluster with small tokens by itself, because users may store them in columns that are too narrow for
// 15 digits.
func followsClock(info fsm.Info) bool { return info.Floor >= peer.EarliestFloor }

// unprotected returns why tokens could repeat if the nodes' storage were rolled back, or may already have repeated
// after such a rollback. It returns "" if there is nothing to warn about, which includes small tokens on a node with
// Config.Disposable. It does no I/O.
func (n *viewLayer) unprotected() string {
	info, voters := n.machine.Info(), n.members().Voters()
	switch {
	case !info.FloorSet || info.Unprotected != "":
		return info.Unprotected
	case !followsClock(info) && n.cfg.Disposable:
		return ""
	case !followsClock(info):
		return "they are below the automatic floor"
	case info.Level < fsm.LevelRollback:
		return fmt.Sprintf("the cluster is below feature level %d", fsm.LevelRollback)
	}
	c := n.clocksOf(voters, n.peers.AllSince(voters, time.Now().Add(-peer.RecentContact)))
	// Add a second, because the other nodes' clock readings lag behind their real clocks by the time that they took to
	// arrive. An automatic floor from a lagging reading could be below the last token, which would cause a false
	// warning.
	c.now = c.now.Add(time.Second)
	_, doubt := c.protect(info)
	return doubt
}
