package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
)

// A load balancer chooses a node for each connection or request. Even if it chooses at random among nine, these many
// attempts almost always show a second node, and then reach all.
const (
	balancerProbes   = 20
	balancerAttempts = 150
)

type resume struct {
	clientFlags
	Yes bool `help:"Do not ask if no recovery was finished during this pause. Without a terminal, that only prints a warning."`
}

// resumption is what resume has done, and its JSON output.
type resumption struct {
	Nodes       []wire.Resumed `json:"nodes"`
	StillPaused []string       `json:"still_paused,omitempty"`
	resumeRisk
	survey.FrozenSequences
	members []wire.Node
}

// Run resumes every node that the endpoints reach, and fails if an endpoint that may be a member does not respond.
func (r *resume) Run(ctx context.Context, out *streams) error {
	began, views := time.Now(), r.nodes().AskAll(ctx)
	if err := checkOneCluster(views, "nothing was resumed"); err != nil {
		return err
	}
	done := resumption{resumeRisk: r.findRisk(ctx, views)}
	if done.Warning != "" {
		const advice = "run highwater finish-recovery; see Finish a recovery in docs/incidents.md"
		warn(out, done.text())
		if !r.Yes && declines(ctx, out, "Resume anyway?") {
			return hint.With(errors.New("nothing was resumed"), advice)
		}
		out.note("hint: resuming anyway; if data was lost or restored, pause the nodes again at once, and " + advice)
	}
	failure := r.resumeCluster(ctx, views, began, &done, out)
	if len(done.Nodes) == 0 {
		return failure
	}
	err := out.print(done, done.print)
	if len(done.StillPaused) > 0 {
		out.note("warning: %s\nhint: run highwater resume again, with each node's own URL in --endpoints", done.remainder())
	}
	return errors.Join(failure, err)
}

// resumeCluster resumes the nodes of views, which were requested at began, and records the result in done.
//
// During a recovery, the endpoints and the addresses of their names still include the lost machines. So one that does
// not respond is no failure if every member is known to be resumed, or if another address of its name responds.
func (r *resume) resumeCluster(ctx context.Context, views []survey.View, began time.Time, done *resumption, out *streams) error {
	reached, failed := r.resumeAll(ctx, views, done)
	if len(reached) > 0 {
		done.members = r.findStillPaused(ctx, reached, began, done)
		for _, d := range reached {
			r.resumeBehind(ctx, d, done)
		}
		done.FrozenSequences = r.nodes().FindFrozen(ctx, views)
	}
	var failures []error
	for _, v := range failed {
		switch {
		case v.Address != "" && slices.ContainsFunc(reached, func(d survey.Destination) bool { return d.Endpoint == v.Endpoint }):
			out.note("warning: %v", v.Err)
		case !v.IsMember() && done.coversAllMembers():
			out.note("ignoring %s, which cannot be reached: no member of the cluster is still paused", v.Destination)
		default:
			failures = append(failures, v.Err)
		}
	}
	return errors.Join(failures...)
}

// resumeAll resumes the node of each view.
func (r *resume) resumeAll(ctx context.Context, views []survey.View, done *resumption) (reached []survey.Destination, failed []survey.View) {
	for _, v := range views {
		if v.Address != "" && v.Cluster != nil && done.has(v.Cluster.Node) {
			reached = append(reached, v.Destination) // a node can have several addresses
		} else if node, err := r.resumeAt(ctx, v.Destination); err == nil {
			done.Nodes, reached = append(done.Nodes, node), append(reached, v.Destination)
		} else {
			v.Err = fmt.Errorf("%s: %w", v.Destination, err)
			failed = append(failed, v)
		}
	}
	return reached, failed
}

// coversAllMembers reports whether each member has itself confirmed that it is not paused.
func (r resumption) coversAllMembers() bool {
	return len(r.members) > 0 && !slices.ContainsFunc(r.members, func(n wire.Node) bool { return !r.has(n.ID) })
}

// remainder names the nodes that are still paused, and their effect.
func (r resumption) remainder() string {
	text := "still paused: " + strings.Join(r.StillPaused, ", ")
	if !canGrant(r.members, func(n wire.Node) bool { return slices.Contains(r.StillPaused, n.ID) }) {
		text += "; the cluster still refuses grants"
	}
	return text
}

func (r resumption) print(w io.Writer) {
	for _, node := range r.Nodes {
		if node.WasPaused {
			fmt.Fprintln(w, "resumed", node.Node)
		} else {
			fmt.Fprintln(w, node.Node, "was not paused")
		}
	}
	printFoundFrozen(w, r.FrozenSequences)
}

func (r resumption) has(id string) bool {
	return slices.ContainsFunc(r.Nodes, func(n wire.Resumed) bool { return n.Node == id })
}

// checkOneCluster refuses endpoints that belong to several clusters. outcome says what was therefore not done.
func checkOneCluster(views []survey.View, outcome string) error {
	if len(survey.ByCluster(views)) <= 1 {
		return nil
	}
	return hint.With(errors.New("--endpoints: must belong to one cluster; "+outcome),
		"run highwater status, and see Split brain in docs/incidents.md")
}

func (r *resume) resumeAt(ctx context.Context, d survey.Destination) (wire.Resumed, error) {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	c, err := r.nodes().ClientOf(d)
	if err != nil {
		return wire.Resumed{}, err
	}
	defer c.Close()
	return c.ResumeNode(ctx)
}

// findStillPaused sets done.StillPaused, and returns the members. A node polls the others only once a second, so it may
// not know that an earlier command has resumed one. This waits for polls that are newer than began.
func (r *resume) findStillPaused(ctx context.Context, reached []survey.Destination, began time.Time, done *resumption) []wire.Node {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	var members []wire.Node
	for i := 0; ctx.Err() == nil; i++ {
		elapsed := time.Since(began).Milliseconds()
		if v := r.nodes().Ask(ctx, reached[i%len(reached)]); v.IsMember() && len(v.Cluster.Nodes) > 0 {
			members, done.StillPaused = v.Cluster.Nodes, nil
			current := true
			for _, n := range pausedMembers(v) {
				if !done.has(n.ID) {
					done.StillPaused = append(done.StillPaused, n.ID)
					current = current && n.LastContactMS != nil && *n.LastContactMS <= elapsed
				}
			}
			if current {
				break
			}
		}
		time.Sleep(confirmInterval)
	}
	return members
}

// resumeBehind resumes the nodes that are still paused, if d is a load balancer that reaches them.
func (r *resume) resumeBehind(ctx context.Context, d survey.Destination, done *resumption) {
	if len(done.StillPaused) == 0 || !r.balances(ctx, d) {
		return
	}
	for left, failures := balancerAttempts, 0; left > 0 && failures < 3 && len(done.StillPaused) > 0; left-- {
		node, err := r.resumeAt(ctx, d)
		if err != nil {
			failures++
			continue
		}
		if node.WasPaused {
			done.Nodes = append(done.Nodes, node)
		}
		done.StillPaused = slices.DeleteFunc(done.StillPaused, func(id string) bool { return id == node.Node })
	}
}

// balances reports whether several nodes respond at d. It only reads, which keeps the audit log clean.
func (r *resume) balances(ctx context.Context, d survey.Destination) bool {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	nodes := map[string]bool{}
	for left := balancerProbes; left > 0 && len(nodes) < 2; left-- {
		if v := r.nodes().Ask(ctx, d); v.Cluster != nil {
			nodes[v.Cluster.Node] = true
		}
	}
	return len(nodes) > 1
}

// canGrant reports whether the voters that respond and are not paused are a majority.
func canGrant(members []wire.Node, paused func(wire.Node) bool) bool {
	voters, serving := 0, 0
	for _, n := range members {
		if n.Role == wire.RoleNonvoter {
			continue
		}
		voters++
		if n.Healthy && !paused(n) {
			serving++
		}
	}
	return serving > voters/2
}

func pausedMembers(v survey.View) []wire.Node {
	if v.Cluster == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(v.Cluster.Nodes), func(n wire.Node) bool { return !n.Paused })
}
