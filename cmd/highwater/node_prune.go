package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/lease"
)

const (
	// confirmTimeout bounds the wait for new health reports. Nodes poll each other every second.
	confirmTimeout  = 10 * time.Second
	confirmInterval = 100 * time.Millisecond

	// bestEffortTimeout makes a command with --best-effort give up well before Helm and the hook's Job time out.
	bestEffortTimeout  = time.Minute
	bestEffortAttempts = 3
)

type nodePrune struct {
	clientFlags
	Keep []string `required:"" env:"-" placeholder:"ID" help:"Nodes to keep. Each must be a healthy voter."`
	// The Helm chart sets the following flags through the environment.
	CheckRestart string `enum:"no,upgrade,rollback" default:"no" help:"Helm hook: fail if restarting the pods one at a time, for an upgrade or a rollback, could lose the quorum."`
	BestEffort   bool   `help:"Helm hook: remove nodes even if a kept one is unhealthy, and only warn about failures. Removals still keep a quorum."`
	OnlyIfExists string `hidden:"" placeholder:"FILE" help:"Helm hook: do nothing unless this file exists, which it does not before the first install."`
}

// Run removes the nodes that --keep does not name, one at a time. It can be repeated after a failure.
func (n *nodePrune) Run(ctx context.Context, c *client.Client, out *streams) error {
	keep := strings.Fields(strings.Join(n.Keep, " "))
	if len(keep) == 0 {
		return lease.BadRequest("--keep", "must name at least one node")
	}
	if _, err := os.Stat(n.OnlyIfExists); n.OnlyIfExists != "" && errors.Is(err, fs.ErrNotExist) {
		out.note("nothing to check: this is the first install")
		return nil
	}
	prune := n.prune
	if n.BestEffort {
		prune = n.pruneWhatIsPossible
	}
	removed, err := prune(ctx, c, keep)
	if err != nil && n.BestEffort {
		out.note("warning: surplus nodes may remain: %v\nhint: once the cluster is healthy, run "+
			"highwater node prune --keep %s", err, strings.Join(keep, ","))
		if len(removed) == 0 && !out.JSON {
			return nil
		}
	} else if err != nil && n.CheckRestart != "no" {
		return hint.With(err, restartOverride)
	} else if err != nil {
		return err
	}
	return out.print(map[string][]string{"removed": append([]string{}, removed...)}, func(w io.Writer) {
		if len(removed) == 0 {
			fmt.Fprintln(w, "no nodes to remove")
		} else {
			fmt.Fprintln(w, "removed", strings.Join(removed, ", "))
		}
	})
}

// prune removes the nodes that are not in keep, and returns their IDs.
func (n *nodePrune) prune(ctx context.Context, c *client.Client, keep []string) ([]string, error) {
	view := n.membership
	if n.CheckRestart != "no" {
		view = n.freshMembership
	}
	seen, err := view(ctx, c)
	if err != nil {
		return nil, err
	}
	surplus, err := planPrune(seen, keep)
	if err != nil {
		return nil, err
	}
	// checkRestart is not needed if nodes are removed, because planPrune is then stricter: every kept node must be a
	// healthy voter.
	if len(surplus) == 0 && n.CheckRestart != "no" {
		return nil, checkRestart(seen, keep, n.CheckRestart == "rollback")
	}
	for _, id := range surplus {
		if seen, err = n.freshMembership(ctx, c); err == nil {
			_, err = planPrune(seen, keep)
		}
		if err != nil {
			return nil, fmt.Errorf("not removing %s: %w", id, err)
		}
		if err := c.RemoveNode(ctx, id); err != nil {
			return nil, fmt.Errorf("removing %s: %w", id, err)
		}
	}
	return surplus, nil
}

// pruneWhatIsPossible implements --best-effort, for when the nodes outside keep will stop whether or not they are
// removed. It removes as many of them as it can, and returns their IDs. It does so even if a kept node is unhealthy,
// because each stopped node that stays a member counts against the quorum.
func (n *nodePrune) pruneWhatIsPossible(ctx context.Context, c *client.Client, keep []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, bestEffortTimeout)
	defer cancel()
	var removed []string
	for failures := 0; ; {
		seen, err := n.membership(ctx, c)
		surplus := slices.DeleteFunc(surplusNodes(seen, keep), func(id string) bool {
			return slices.Contains(removed, id) // the membership that was just read may still list a removed node
		})
		if err == nil && len(surplus) == 0 {
			return removed, nil
		}
		if err == nil {
			err = c.RemoveNode(ctx, surplus[0])
		}
		if err == nil {
			removed = append(removed, surplus[0])
			continue
		}
		failures++
		if failures == bestEffortAttempts {
			return removed, err
		}
	}
}

// freshMembership returns the cluster's membership, in which a node is healthy only if it has reported so since the
// call began. An older report proves nothing: a dead node stays listed as healthy for a few seconds.
func (n *nodePrune) freshMembership(ctx context.Context, c *client.Client) (wire.Cluster, error) {
	for began := time.Now(); ; {
		// A health report counts as new if its age is less than elapsed. Measure elapsed before the request, because
		// adding the request's latency to it could make a report from before began count as new.
		elapsed := time.Since(began)
		seen, err := n.membership(ctx, c)
		if err != nil {
			return seen, err
		}
		fresh := true
		for i, m := range seen.Nodes {
			if m.Healthy && (m.LastContactMS == nil || *m.LastContactMS >= elapsed.Milliseconds()) {
				seen.Nodes[i].Healthy, fresh = false, false
			}
		}
		if fresh || elapsed > confirmTimeout {
			return seen, nil
		}
		select {
		case <-time.After(confirmInterval):
		case <-ctx.Done():
			return seen, ctx.Err()
		}
	}
}

// planPrune returns the nodes to remove. It fails if there are nodes to remove and a kept node is not a healthy voter.
func planPrune(seen wire.Cluster, keep []string) ([]string, error) {
	if seen.Leader == "" {
		return nil, hint.With(errors.New("no leader is known"), "run highwater status")
	}
	surplus := surplusNodes(seen, keep)
	for _, id := range keep {
		fit := func(n wire.Node) bool { return n.ID == id && n.Healthy && n.Role != wire.RoleNonvoter }
		if len(surplus) > 0 && !slices.ContainsFunc(seen.Nodes, fit) {
			return nil, hint.With(fmt.Errorf("--keep: %q is not a healthy voter", id), "run highwater node list")
		}
		if len(surplus) > 0 && slices.Contains(leftPaused(seen), id) {
			return nil, hint.With(fmt.Errorf("--keep: %q is paused", id), "run highwater resume first; %s", server.SeePaused)
		}
	}
	return surplus, nil
}

// leftPaused returns the voters that are still paused although the rest of the cluster grants leases. The caller counts
// them as down. If so many voters are paused that grants have stopped, leftPaused returns none: a recovery is then in
// progress, and must be able to restart and remove paused nodes.
func leftPaused(seen wire.Cluster) (paused []string) {
	voters, granting := 0, 0
	for _, n := range seen.Nodes {
		if n.Role == wire.RoleNonvoter {
			continue
		}
		voters++
		if n.Paused {
			paused = append(paused, n.ID)
		} else if n.Healthy {
			granting++
		}
	}
	if granting < quorum.Of(voters) {
		return nil
	}
	return paused
}

// surplusNodes returns the members that are not kept, in the order of removal. Unhealthy and paused members go first,
// which preserves the quorum. The leader goes last, so that leadership moves only once.
func surplusNodes(seen wire.Cluster, keep []string) []string {
	var unhealthy, paused, healthy, leader []string
	for _, n := range seen.Nodes {
		switch {
		case slices.Contains(keep, n.ID):
		case slices.Contains(leftPaused(seen), n.ID):
			paused = append(paused, n.ID)
		case n.ID == seen.Leader:
			leader = append(leader, n.ID)
		case n.Healthy:
			healthy = append(healthy, n.ID)
		default:
			unhealthy = append(unhealthy, n.ID)
		}
	}
	return slices.Concat(unhealthy, paused, healthy, leader)
}
