package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
)

// The states that health --cluster reports.
const (
	stateHealthy     = "healthy"
	stateDegraded    = "degraded"
	stateUnavailable = "unavailable"
)

// pollTimeout is how long the nodes get to poll each other again. They do so every second, and report a silent node
// after three.
const pollTimeout = 5 * time.Second

// clusterHealth is the result of health --cluster.
type clusterHealth struct {
	State  string   `json:"state"`
	Causes []string `json:"causes"`
	// Warnings are problems that do not change the state.
	Warnings []string `json:"warnings,omitempty"`

	tlsFailed bool // the cluster is unavailable to this caller, but may be healthy
}

// degrade adds causes, any of which rules out the state healthy.
func (c *clusterHealth) degrade(causes ...string) {
	c.Causes = append(c.Causes, causes...)
	if len(causes) > 0 && c.State == stateHealthy {
		c.State = stateDegraded
	}
}

func (c clusterHealth) print(w io.Writer) {
	switch {
	case c.tlsFailed:
		fmt.Fprintln(w, c.State+": "+certificateHint)
	case c.State == stateHealthy:
		fmt.Fprintln(w, c.State)
	case c.State == stateDegraded:
		fmt.Fprintln(w, c.State+": the cluster grants, but do not stop a node")
	default:
		fmt.Fprintln(w, c.State+": the cluster cannot grant")
	}
	for _, cause := range c.Causes {
		fmt.Fprintln(w, " ", cause)
	}
}

// runCluster reports each change of state while it waits, because a cluster that stays degraded may be all that an
// operator is waiting for.
func (h *health) runCluster(ctx context.Context, c *client.Client, out *streams) error {
	end, reported := time.Now().Add(h.Wait), ""
	for {
		found, err := checkCluster(ctx, c, h.nodes())
		if err != nil {
			return err
		}
		if found.State == stateHealthy || !time.Now().Before(end) {
			if err := out.print(found, found.print); err != nil {
				return err
			}
			for _, warning := range found.Warnings {
				out.note("warning: %s", warning)
			}
			return map[string]error{stateDegraded: exitStatus(exitFailed), stateUnavailable: exitStatus(exitNoLeader)}[found.State]
		}
		if found.State != reported {
			out.note("waiting, because the cluster is %s: %s", found.State, strings.Join(found.Causes, "; "))
			reported = found.State
		}
		if err := sleep(ctx, healthInterval); err != nil {
			return err
		}
	}
}

// checkCluster returns an error only if it cannot judge the cluster, as without an API key.
func checkCluster(ctx context.Context, c *client.Client, nodes survey.Endpoints) (clusterHealth, error) {
	began := time.Now()
	_, readErr := c.Floor(ctx) // a linearizable read succeeds only if a quorum commits
	if survey.IsRefusal(readErr) {
		return clusterHealth{}, readErr
	}
	for {
		// A node's view can show a member as healthy that stopped just before this command began.
		age := time.Since(began)
		seen, err := bestView(ctx, c, nodes)
		switch {
		case ctx.Err() != nil:
			return clusterHealth{}, ctx.Err()
		case survey.IsRefusal(err):
			return clusterHealth{}, err
		case err != nil:
			return judgeUnreachable(nodes.AskAll(ctx), err), nil
		}
		found, current := judgeCluster(seen, age)
		if readErr != nil {
			found.State, found.Causes = stateUnavailable, append([]string{errtext.Explain(readErr)}, found.Causes...)
		}
		if readErr != nil || current || age > pollTimeout {
			views := nodes.AskAll(ctx)
			found.degrade(splitBrain(views)...)
			found.degrade(unreachableVoters(ctx, nodes, seen, views)...)
			found.Warnings = append(found.Warnings, endpointWarnings(ctx, views)...)
			return found, ctx.Err()
		}
		if err := sleep(ctx, healthInterval); err != nil {
			return clusterHealth{}, err
		}
	}
}

// judgeCluster judges a cluster that has a quorum, by one node's view. A voter counts as healthy only if it responded to
// a poll within maxAge. The result is current unless some voter has neither done that nor been found unhealthy.
func judgeCluster(seen wire.Cluster, maxAge time.Duration) (_ clusterHealth, current bool) {
	voters := slices.DeleteFunc(slices.Clone(seen.Nodes), func(n wire.Node) bool { return n.Role == wire.RoleNonvoter })
	causes, paused, granting, current := []string{}, false, 0, true
	for _, n := range voters {
		switch {
		case !n.Healthy:
			own, _ := reasonsOf(n)
			causes = append(causes, n.ID+": "+own)
		case n.LastContactMS == nil || *n.LastContactMS > maxAge.Milliseconds():
			causes, current = append(causes, n.ID+": has not responded since this check began"), false
		case n.Paused:
			causes = append(causes, n.ID+": grants are paused")
		default:
			granting++
		}
		paused = paused || n.Paused
	}
	for _, link := range seen.BrokenLinks {
		causes = append(causes, link.From+" cannot reach "+link.To)
	}
	if len(causes) == 0 && len(seen.Nodes) > 1 && seen.Tolerance() == 0 {
		causes = whyNoTolerance(seen)
	}
	found := clusterHealth{State: stateHealthy, Causes: []string{}, Warnings: restartWarnings(seen)}
	if len(seen.Nodes) == 1 {
		found.Warnings = append(found.Warnings, seen.Nodes[0].ID+" is the only member, so the cluster tolerates no failure")
	}
	if paused && granting <= len(voters)/2 {
		found.State = stateUnavailable
	}
	found.degrade(causes...)
	return found, current
}

// whyNoTolerance explains why a cluster whose voters are all healthy cannot spare one.
func whyNoTolerance(seen wire.Cluster) []string {
	if seen.Leader == "" {
		return []string{seen.Node + ": knows no leader"}
	}
	causes := []string{"the cluster tolerates no failure, because it has fewer than three voters"}
	for _, n := range seen.Nodes {
		if n.Role == wire.RoleNonvoter {
			causes = append(causes, n.ID+": is not a voter yet")
		}
	}
	return causes
}

// restartWarnings returns the warnings of the nodes that ask not to be restarted. The API has only their text.
func restartWarnings(seen wire.Cluster) (warnings []string) {
	for _, n := range seen.Nodes {
		if own, _ := reasonsOf(n); strings.Contains(own, "do not restart") {
			warnings = append(warnings, n.ID+": "+own)
		}
	}
	return warnings
}
