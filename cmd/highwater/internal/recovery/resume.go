package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

const (
	// balancerProbes is how many requests are sent to an endpoint to detect that it is a load balancer. If the load
	// balancer picks nodes at random, that many requests almost always reach a second node.
	balancerProbes = 20
	// balancerAttempts is how many requests are sent to resume the nodes behind a load balancer. If it picks nodes at
	// random, that many requests almost always reach every node, even in a cluster of nine.
	balancerAttempts = 150
)

// Resumption is what resume has done, and its JSON output.
type Resumption struct {
	Nodes       []wire.Resumed `json:"nodes"`
	StillPaused []string       `json:"still_paused,omitempty"`
	// Unasked has the members that did not respond, so it is unknown whether they have refused to start any sequence.
	Unasked []string `json:"unasked_nodes,omitempty"`
	Risk
	survey.FrozenSequences
	members []wire.Node
}

func (r Resumption) has(id string) bool {
	return slices.ContainsFunc(r.Nodes, func(n wire.Resumed) bool { return n.Node == id })
}

// coversAllMembers reports whether each member has itself confirmed that it is not paused.
func (r Resumption) coversAllMembers() bool {
	return len(r.members) > 0 && !slices.ContainsFunc(r.members, func(n wire.Node) bool { return !r.has(n.ID) })
}

// Remainder returns a message that names the nodes that are still paused, and says so if the cluster still refuses
// grants.
func (r Resumption) Remainder() string {
	text := "still paused: " + strings.Join(r.StillPaused, ", ")
	if !canGrant(r.members, func(n wire.Node) bool { return slices.Contains(r.StillPaused, n.ID) }) {
		text += "; the cluster still refuses grants"
	}
	return text
}

// CheckSequences fails if a sequence of the plan could repeat values once the cluster is resumed.
func (p *Plan) CheckSequences() error {
	unchecked := slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.Unchecked, p.Unprotected, p.RefusedStarts))))
	if len(unchecked) == 0 {
		return nil
	}
	return hint.With(fmt.Errorf("these sequences are unchecked and could repeat values: %s", strings.Join(unchecked, ", ")),
		"run this command again, and add --sequence NAME=START for each, above your own data")
}

// ResumeIfSafe resumes the cluster for finish-recovery --resume. Where highwater resume would warn and ask for
// confirmation, ResumeIfSafe fails instead. The user's --yes has confirmed only the recovery's plan, and not those
// risks.
func (r Cluster) ResumeIfSafe(ctx context.Context, plan *Plan) (done Resumption, _ error) {
	const staysPaused = "the cluster stays paused"
	if err := plan.CheckSequences(); err != nil {
		return done, fmt.Errorf("%s, because %w", staysPaused, err)
	}
	began, views := time.Now(), r.AskAll(ctx)
	if err := CheckOneCluster(views, staysPaused); err != nil {
		return done, err
	}
	risk := r.FindRisk(ctx, views)
	if !slices.ContainsFunc(views, survey.View.Serves) {
		risk.Warning = "no endpoint has a leader"
	}
	if risk.Warning != "" {
		return done, hint.With(fmt.Errorf("%s: %s", staysPaused, risk.Warning),
			"a node may have restarted or joined meanwhile; run this command again")
	}
	err := r.Resume(ctx, survey.ServingFirst(views), began, &done)
	if errors.Is(err, &lease.Error{Code: lease.CodeRefused}) {
		return done, fmt.Errorf("%s: %w", staysPaused, err)
	}
	if err == nil && len(done.StillPaused) > 0 {
		err = errors.New(done.Remainder())
	}
	if err != nil {
		return done, hint.With(err, "the recovery is finished; run highwater resume, with each node's own URL in --endpoints")
	}
	return done, nil
}

// Resume resumes the nodes at the endpoints, and records the result in done. views are the endpoints' responses to a
// status request, and began is when that request was sent. Resume first waits to see whether applications try to start
// a sequence; see [Cluster.Listen].
//
// During a recovery, the endpoints or their DNS records may still include lost machines. So an unreachable endpoint is
// no error if every member is known to be resumed, or if another IP address of the same endpoint responds.
func (r Cluster) Resume(ctx context.Context, views []survey.View, began time.Time, done *Resumption) (err error) {
	if done.Unasked, err = r.listen(ctx, views); err != nil {
		return err
	}
	reached, failed := r.resumeAll(ctx, views, done)
	if len(reached) > 0 {
		done.members = r.findStillPaused(ctx, reached, began, done)
		for _, d := range reached {
			r.resumeBehind(ctx, d, done)
		}
		done.FrozenSequences = r.FindFrozen(ctx, views)
	}
	var failures []error
	for _, v := range failed {
		switch {
		case v.Address != "" && slices.ContainsFunc(reached, func(d survey.Destination) bool { return d.Endpoint == v.Endpoint }):
			r.Note("warning: %v", v.Err)
		case !v.IsMember() && done.coversAllMembers():
			r.Note("ignoring %s, which cannot be reached: no member of the cluster is still paused", v.Destination)
		default:
			failures = append(failures, v.Err)
		}
	}
	return errors.Join(failures...)
}

// resumeAll resumes the node at the destination of each status response in views, and adds it to done. It returns the
// destinations whose node is resumed, and the views of the other destinations with their errors.
func (r Cluster) resumeAll(ctx context.Context, views []survey.View, done *Resumption) (reached []survey.Destination, failed []survey.View) {
	for _, v := range views {
		if v.Address != "" && v.Cluster != nil && done.has(v.Cluster.Node) {
			reached = append(reached, v.Destination) // the node was already resumed at another of its addresses
		} else if node, err := r.resumeAt(ctx, v.Destination); err == nil {
			done.Nodes, reached = append(done.Nodes, node), append(reached, v.Destination)
		} else {
			v.Err = fmt.Errorf("%s: %w", v.Destination, err)
			failed = append(failed, v)
		}
	}
	return reached, failed
}

func (r Cluster) resumeAt(ctx context.Context, d survey.Destination) (wire.Resumed, error) {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	c, err := r.ClientOf(d)
	if err != nil {
		return wire.Resumed{}, err
	}
	defer c.Close()
	if r.AcceptOverflow {
		return c.ResumeNodeDespiteOverflow(ctx)
	}
	return c.ResumeNode(ctx)
}

// findStillPaused sets done.StillPaused, and returns the cluster's members. Nodes poll each other only once a second,
// so a node may still list another node as paused after it was resumed. findStillPaused therefore waits for polls that
// are newer than began.
func (r Cluster) findStillPaused(ctx context.Context, reached []survey.Destination, began time.Time, done *Resumption) []wire.Node {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	var members []wire.Node
	for i := 0; ctx.Err() == nil; i++ {
		elapsed := time.Since(began).Milliseconds()
		if v := r.Ask(ctx, reached[i%len(reached)]); v.IsMember() && len(v.Cluster.Nodes) > 0 {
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
		time.Sleep(pollInterval)
	}
	return members
}

// resumeBehind resumes the nodes that are still paused, if d is a load balancer that reaches them.
func (r Cluster) resumeBehind(ctx context.Context, d survey.Destination, done *Resumption) {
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
func (r Cluster) balances(ctx context.Context, d survey.Destination) bool {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeout)
	defer cancel()
	nodes := map[string]bool{}
	for left := balancerProbes; left > 0 && len(nodes) < 2; left-- {
		if v := r.Ask(ctx, d); v.Cluster != nil {
			nodes[v.Cluster.Node] = true
		}
	}
	return len(nodes) > 1
}
