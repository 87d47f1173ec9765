package prune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// leases has every lease that stayed live for the whole time in which the cluster's leases were listed.
type leases struct {
	byName map[string]lease.Token
	tokens map[lease.Token]bool
}

// listLeases returns the cluster's live leases. It lists the empty prefix, so that an API key that may read only some
// leases gets an error instead of an incomplete list.
func (r *run) listLeases(ctx context.Context) (leases, error) {
	live := leases{map[string]lease.Token{}, map[lease.Token]bool{}}
	for l, err := range r.Cluster.List(ctx, "") {
		if errors.Is(err, &lease.Error{Code: lease.CodeForbidden}) {
			return live, hint.With(err, "use an API key with read:*, because the minimum mark applies to every name")
		} else if err != nil {
			return live, err
		}
		live.byName[l.Resource], live.tokens[l.Token] = l.Token, true
	}
	return live, nil
}

// sampleSize bounds each list of marks that is compared with the cluster's history.
const sampleSize = 64

// evidence is a sample of the guard's marks, from which its method check decides whether the given cluster has issued
// them all. Pruning raises the minimum mark, which would lock out writers whose tokens come from another cluster. Marks
// do not name their cluster, so that has to be inferred.
type evidence struct {
	least lease.Token
	live  leases

	highest  Mark
	lowest   Mark   // the lowest mark that is above the minimum mark, and not of a live lease
	borrowed []Mark // marks whose token belongs to a live lease on a different resource
	spread   []Mark // an evenly spaced sample: every (2^thinned)th mark that was seen
	thinned  int
	seen     int
}

func (e *evidence) add(m Mark) {
	if m.Token > e.highest.Token || m.Token == e.highest.Token && m.HasHolder {
		e.highest = m
	}
	// Skip a mark that is not above the minimum mark and has no holder. A raise or an earlier prune has set it, so the
	// cluster need not have issued its token.
	if m.Token <= e.least && !m.HasHolder {
		return
	}
	if e.live.byName[m.Resource] != m.Token {
		if e.live.tokens[m.Token] && len(e.borrowed) < sampleSize {
			e.borrowed = append(e.borrowed, m)
		}
		if m.Token > e.least && (e.lowest.Token == 0 || m.Token < e.lowest.Token) {
			e.lowest = m
		}
	}
	if e.seen%(1<<e.thinned) == 0 {
		e.spread = append(e.spread, m)
	}
	e.seen++
	if len(e.spread) == sampleSize {
		for i := range sampleSize / 2 {
			e.spread[i] = e.spread[2*i]
		}
		e.spread, e.thinned = e.spread[:sampleSize/2], e.thinned+1
	}
}

const oneCluster = "check --endpoints; a guard that several clusters share cannot be pruned"

// check compares the sampled marks with the cluster's history of tokens. It fails if the cluster cannot have issued one
// of the marks. It also fails if the history leaves the marks' origin in doubt, unless p.OnlyCluster assures it that
// all writers use this cluster.
func (e *evidence) check(ctx context.Context, p fence.Prune) error {
	now, err := p.Cluster.Floor(ctx)
	if err != nil || e.highest.Token == 0 {
		return err
	}
	if top := max(e.highest.Token, e.least); top > now.LastToken+1 {
		return hint.With(fmt.Errorf("the cluster never issued the mark %d: its last token is %d", top, now.LastToken),
			"%s; highwater fence status TARGET --endpoints lists such marks", oneCluster)
	}
	var doubt error
	confirmed := false
	for _, m := range slices.Concat([]Mark{e.highest, e.lowest}, e.borrowed, e.spread) {
		if m.Token == 0 || m.Token > now.LastToken {
			continue
		}
		info, err := p.Cluster.Token(ctx, m.Token)
		switch {
		case err != nil:
			return err
		case slices.Contains(info.Resources, m.Resource):
			confirmed = true
		case len(info.Resources) > 0:
			doubt = fmt.Errorf("the mark of %q is %d, but the cluster issued that token for %q",
				m.Resource, m.Token, info.Resources[0])
			if m.HasHolder {
				return hint.With(doubt, "%s, nor one whose resource names differ from the lease names", oneCluster)
			}
		case m.Token > e.least && m.Token <= now.Floor:
			doubt = fmt.Errorf("the mark of %q is %d, from another cluster or from before this one's floor rose to %d",
				m.Resource, m.Token, now.Floor)
		}
	}
	if !confirmed && e.highest.Token <= now.Floor {
		return hint.With(fmt.Errorf("no mark is above the cluster's floor %d, so it may have issued none", now.Floor),
			"check --endpoints; after a restore, wait until a new lease has written")
	}
	if !confirmed {
		doubt = cmp.Or(doubt, errors.New("the cluster does not remember issuing any of the marks"))
	}
	if p.OnlyCluster {
		return nil
	}
	return hint.With(doubt, "if every writer of this guard gets its leases from this cluster, add --only-cluster; "+
		"pruning would lock out the holders of any other")
}
