package survey

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/quorum"
)

// The states that health --cluster reports.
const (
	Healthy     = "healthy"
	Full        = "full" // refuses requests for lack of memory, but is otherwise healthy, so a node may be restarted
	Degraded    = "degraded"
	Unavailable = "unavailable"
)

// pollTimeout is how long CheckCluster waits for the nodes to report fresh health data about each other. The nodes poll
// each other every second, and report a silent node after three seconds.
const pollTimeout = 5 * time.Second

const recheckInterval = 200 * time.Millisecond

// Health is the result of health --cluster.
type Health struct {
	State  string   `json:"state"`
	Causes []string `json:"causes"`
	// Warnings are problems that do not change the state.
	Warnings []string `json:"warnings,omitempty"`

	// TLSFailed means that TLS errors have kept this caller from reaching the cluster, which may itself be healthy.
	TLSFailed bool `json:"-"`
	// Views has each endpoint's response. It is nil if no endpoint could list the cluster's members.
	Views []View `json:"-"`
}

// degrade adds causes to c. If there are any, a healthy state becomes degraded.
func (c *Health) degrade(causes ...string) {
	c.Causes = append(c.Causes, causes...)
	if len(causes) > 0 && c.State == Healthy {
		c.State = Degraded
	}
}

// addFull adds why the cluster refuses requests for lack of memory, unless why is empty. A healthy state then becomes
// Full.
func (c *Health) addFull(why string) {
	if why == "" {
		return
	}
	if c.Causes = append(c.Causes, why); c.State == Healthy {
		c.State = Full
	}
}

// CheckCluster finds out whether the cluster can spare a node. It returns an error only if it cannot judge the cluster, as
// without an API key.
func (e Endpoints) CheckCluster(ctx context.Context, c *client.Client) (Health, error) {
	began := time.Now()
	_, readErr := c.Floor(ctx) // a linearizable read succeeds only if a quorum commits
	if IsRefusal(readErr) {
		return Health{}, readErr
	}
	for {
		// Trust only the health reports that the nodes have exchanged since this command began. An older report can
		// show a member as healthy although it has just stopped.
		age := time.Since(began)
		seen, err := e.BestView(ctx, c)
		switch {
		case ctx.Err() != nil:
			return Health{}, ctx.Err()
		case IsRefusal(err):
			return Health{}, err
		case err != nil:
			return judgeUnreachable(e.AskAll(ctx), err), nil
		}
		found, current := Judge(seen, age)
		if readErr != nil {
			found.State, found.Causes = Unavailable, append([]string{errtext.Explain(readErr)}, found.Causes...)
		}
		if readErr != nil || current || age > pollTimeout {
			found.Views = e.AskAll(ctx)
			found.degrade(splitBrain(found.Views)...)
			found.degrade(unreachableVoters(ctx, e, seen, found.Views)...)
			found.addFull(seen.Full)
			return found, ctx.Err()
		}
		select {
		case <-time.After(recheckInterval):
		case <-ctx.Done():
			return Health{}, ctx.Err()
		}
	}
}

// Judge rates the health of a cluster that has a quorum, from one node's view. A voter counts as healthy only if that
// node has heard from it within maxAge. current is false if some voter has neither responded that recently nor been
// found unhealthy.
func Judge(seen wire.Cluster, maxAge time.Duration) (_ Health, current bool) {
	voters := slices.DeleteFunc(slices.Clone(seen.Nodes), func(n wire.Node) bool { return n.Role == wire.RoleNonvoter })
	causes, paused, granting, current := []string{}, false, 0, true
	for _, n := range voters {
		switch {
		case !n.Healthy:
			causes = append(causes, n.ID+": "+n.OwnReason)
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
	found := Health{State: Healthy, Causes: []string{}, Warnings: restartWarnings(seen)}
	if len(seen.Nodes) == 1 {
		found.Warnings = append(found.Warnings, seen.Nodes[0].ID+" is the only member, so the cluster tolerates no failure")
	}
	if paused && granting < quorum.Of(len(voters)) {
		found.State = Unavailable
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

// restartWarnings returns the nodes' warnings that say not to restart them. It matches the warnings' text, because the
// API has no field for that.
func restartWarnings(seen wire.Cluster) (warnings []string) {
	for _, n := range seen.Nodes {
		if strings.Contains(n.OwnReason, "do not restart") {
			warnings = append(warnings, n.ID+": "+n.OwnReason)
		}
	}
	return warnings
}
