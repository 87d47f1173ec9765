package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

var (
	errSimTimeout = errors.New("timeout")
	errSimRefused = errors.New("connection refused")
	errSimKey     = &lease.Error{Code: lease.CodeUnauthenticated, Detail: "the API key is unknown"}
)

// reach returns the machine whose node responds at a URL.
func (r *simRun) reach(url string, keys []string) (*simMachine, error) {
	host, _, _ := net.SplitHostPort(strings.TrimPrefix(url, "https://"))
	if r.kube != nil { // the relay has the pod's own key
		host, keys = url, []string{""}
	}
	m := r.machineAt(host)
	switch {
	case m == nil || m.off || r.apiDown[m]:
		return nil, errSimTimeout
	case !m.listens() || m.process.settings[harmfulSetting] == closesAPI:
		return nil, errSimRefused
	case !slices.ContainsFunc(keys, m.accepts):
		return nil, errSimKey
	}
	return m, nil
}

func newestKey(access setup.Access) []string { return access.APIKeys[:min(1, len(access.APIKeys))] }

// A simRun is a nodeapi.API.

func (r *simRun) Ask(ctx context.Context, access setup.Access, urls []string) (views []survey.View, _ error) {
	var waited time.Duration
	err := r.step(ctx, 20*time.Millisecond, func() {
		for _, url := range urls {
			m, err := r.reach(url, access.APIKeys)
			view := survey.View{Endpoint: url, Err: err}
			if err == nil {
				view.Cluster = new(r.viewOf(m))
			} else if err == errSimTimeout {
				waited = survey.Timeout
			}
			views = append(views, view)
		}
	})
	if err != nil {
		return nil, err
	}
	return views, nodeapi.Sleep(ctx, waited)
}

// serving returns the view of the first endpoint that knows a leader.
func (r *simRun) serving(access setup.Access, urls []string) (wire.Cluster, bool) {
	for _, url := range urls {
		if m, err := r.reach(url, newestKey(access)); err == nil {
			if view := r.viewOf(m); view.Leader != "" {
				return view, true
			}
		}
	}
	return wire.Cluster{}, false
}

func (r *simRun) Health(ctx context.Context, access setup.Access, urls []string) (found survey.Health, err error) {
	for began, current := time.Now(), false; !current && err == nil; {
		err = r.step(ctx, time.Second, func() {
			view, ok := r.serving(access, urls)
			if !ok {
				found, current = survey.Health{State: survey.Unavailable, Causes: []string{"no leader"}}, true
				return
			}
			found, current = survey.Judge(view, time.Since(began))
			for _, n := range view.Nodes {
				if _, err := r.reach("https://"+n.HTTPAddr, newestKey(access)); err != nil && n.Healthy && n.Role != wire.RoleNonvoter {
					found.State, found.Causes = survey.Degraded, append(found.Causes, n.ID+": its API cannot be used")
				}
			}
		})
	}
	return found, err
}

func (r *simRun) Remove(ctx context.Context, access setup.Access, urls []string, id string) (failure error) {
	err := r.step(ctx, 50*time.Millisecond, func() {
		m, before := r.member(id), r.members
		if _, ok := r.serving(access, urls); !ok || m == nil {
			failure = errors.New("no leader, or no such member")
			return
		}
		r.members = slices.DeleteFunc(slices.Clone(r.members), func(other *simMember) bool { return other == m })
		if !r.hasQuorum((*simMember).isUp) {
			r.members, failure = before, errors.New("no quorum would remain")
			return
		}
		r.changed("removes " + id)
		r.checkRemoval(m)
		if m.process != nil && m.process.data != nil {
			m.process.removed = true
		}
	})
	return errors.Join(err, failure)
}

// Responding takes a machine whose API is down for the run to be behind a firewall that admits only ssh, through a jump host.
func (r *simRun) Responding(ctx context.Context, _ setup.Access, addresses []string) (open []string, isNode bool) {
	host, _, _ := net.SplitHostPort(addresses[0])
	_ = r.step(ctx, survey.Timeout+time.Duration(host[len(host)-1])*time.Microsecond, func() { // the caller checks ctx
		switch m := r.machineAt(host); {
		case m == nil || m.off || r.apiDown[m]:
		case m.listens():
			open, isNode = slices.Clone(addresses), true
		default:
			open = slices.Clone(addresses[2:])
		}
	})
	return open, isNode
}

// simBackup is the format of the model's backups.
const simBackup = "backup of %s at %d, level %d, token %d, value %d, started %t"

func (d *simData) backup() []byte {
	return fmt.Appendf(nil, simBackup, d.cluster.id+" ", d.index, d.cluster.level, d.lastToken, d.lastValue, d.hasSequence)
}

func parseSimBackup(content []byte) (b nodeapi.Backup, state simState, _ error) {
	_, err := fmt.Sscanf(string(content), simBackup, &b.ClusterID, &b.Index, &b.Level, &b.LastToken, &state.lastValue, &state.hasSequence)
	state.index, state.lastToken, b.TakenAt = b.Index, b.LastToken, time.Now()
	return b, state, err
}

func (r *simRun) InspectBackup(content []byte) (nodeapi.Backup, error) {
	b, _, err := parseSimBackup(content)
	return b, err
}

// atNode is a step at the node of the first URL.
func (r *simRun) atNode(ctx context.Context, keys, urls []string, do func(*simMachine) error) (failure error) {
	err := r.step(ctx, 50*time.Millisecond, func() {
		var m *simMachine
		if len(urls) == 0 {
			failure = errSimRefused
		} else if m, failure = r.reach(urls[0], keys); failure == nil && m.process.data == nil {
			failure = errSimRefused
		} else if failure == nil {
			failure = do(m)
		}
	})
	return errors.Join(err, failure)
}

func (r *simRun) BackUp(ctx context.Context, access setup.Access, url string, to io.Writer) error {
	return r.atNode(ctx, access.APIKeys, []string{url}, func(m *simMachine) error {
		if m.givesNoBackup {
			return errSimTimeout
		}
		_, err := to.Write(m.process.data.backup())
		return err
	})
}

// whilePaused is a step in a cluster that has a leader, and does not grant.
func (r *simRun) whilePaused(ctx context.Context, access setup.Access, urls []string, do func(*simCluster)) error {
	return r.atNode(ctx, newestKey(access), urls, func(m *simMachine) error {
		if c := m.process.data.cluster; c.leader != nil && !c.grants() {
			do(c)
			return nil
		}
		return errors.New("no leader, or not paused")
	})
}

func (r *simRun) ReadPausedCluster(ctx context.Context, access setup.Access, urls []string) (facts recovery.Facts, _ error) {
	err := r.whilePaused(ctx, access, urls, func(c *simCluster) {
		facts.Recovery = lease.Recovery{LastToken: c.lastToken, AutoFloor: autoFloor(), MaxFloor: lease.MaxToken}
		facts.Pause = r.pauseOf(c)
		if c.hasSequence {
			facts.Sequences = []lease.Sequence{{Name: simSequence, Start: lease.StartExplicit, Last: c.lastValue, Issued: true, Frozen: c.frozen}}
		}
	})
	return facts, err
}

func (r *simRun) Finish(ctx context.Context, access setup.Access, urls []string, plan *recovery.Plan) error {
	return r.whilePaused(ctx, access, urls, func(c *simCluster) {
		r.changed("finishes the recovery")
		c.lastToken, c.frozen, c.finished = plan.Floor, true, true
		if start, found := plan.LowestStarts()[simSequence]; found || slices.ContainsFunc(plan.Sequences, recovery.Sequence.Starts) {
			c.hasSequence, c.frozen, c.lastValue = true, false, max(c.lastValue, start-1)
		}
	})
}

// pauseOf returns what the nodes of a paused cluster have heard from the application.
func (s *sim) pauseOf(c *simCluster) (p lease.Pause) {
	if !c.hasSequence && !time.Now().Before(s.applicationReturnsAt) {
		p.RefusedStarts = []string{simSequence}
	}
	return p
}

func (r *simRun) Listen(ctx context.Context, access setup.Access, urls []string, _ func(string)) error {
	if err := nodeapi.Sleep(ctx, listenTime); err != nil {
		return err
	}
	return r.atNode(ctx, newestKey(access), urls, func(m *simMachine) error { return r.pauseOf(m.process.data.cluster).Check() })
}

func (r *simRun) Resume(ctx context.Context, access setup.Access, urls []string) error {
	for i := range urls {
		err := r.atNode(ctx, newestKey(access), urls[i:], func(m *simMachine) error {
			m.process.paused, m.process.data.paused = false, false
			r.changed("resumes " + m.id)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
