package apply

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// The model's times, which follow those of real nodes.
const (
	startTime     = time.Second
	electionTime  = time.Second
	promotionTime = 3 * time.Second
	noticeTime    = 3 * time.Second // until the members report a silent one
)

// simCluster is the Raft cluster, as far as membership and availability go.
type simCluster struct {
	formed  bool
	members []*simMember
	leader  *simMember
	// electionSince is zero unless an election is under way. quorumSince is when a leader last ended a time without a quorum.
	electionSince, quorumSince time.Time
	term                       uint64
	level                      int
	digests                    map[string]string // by the content of the auth file
}

type simMember struct {
	*simMachine
	voter   bool
	version string
	// upSince is zero while it takes no part in the cluster. lastUp is when it last did.
	upSince, lastUp time.Time
}

func (m *simMember) isUp() bool { return !m.upSince.IsZero() }

func (s *sim) member(id string) *simMember {
	for _, m := range s.members {
		if m.id == id {
			return m
		}
	}
	return nil
}

// hasQuorum reports whether the voters that satisfy a condition are a majority.
func (s *sim) hasQuorum(counts func(*simMember) bool) bool {
	balance := 0
	for _, m := range s.members {
		if m.voter && counts(m) {
			balance++
		} else if m.voter {
			balance--
		}
	}
	return balance > 0
}

// advance lets systemd and the nodes do what they do by themselves.
func (s *sim) advance() {
	now := time.Now()
	for _, m := range s.machines {
		if m.off && !m.bootsAt.IsZero() && now.After(m.bootsAt) {
			s.boot(m)
		}
		m.supervise()
	}
	for _, m := range s.machines {
		if m.networked() && s.member(m.id) == nil {
			s.formOrJoin(m)
		}
	}
	lowest := nextRelease.level
	for _, m := range s.members {
		if m.isUp() {
			m.lastUp = now
		}
		if !m.networked() || !m.hasData {
			m.upSince, lowest = time.Time{}, 0
			continue
		}
		if !m.isUp() {
			m.upSince, m.lastUp, m.version = now, now, m.process.version
		}
		m.voter = m.voter || s.leader != nil && now.Sub(m.upSince) > promotionTime
		lowest = min(lowest, m.process.level)
	}
	s.elect()
	if s.leader != nil {
		s.level = max(s.level, lowest)
	}
}

func (s *sim) elect() {
	switch {
	case !s.hasQuorum((*simMember).isUp):
		s.leader, s.electionSince, s.quorumSince = nil, time.Time{}, time.Time{}
	case s.leader != nil && s.leader.isUp() && slices.Contains(s.members, s.leader):
	case s.electionSince.IsZero():
		s.leader, s.electionSince = nil, time.Now()
	case time.Since(s.electionSince) > electionTime:
		s.moveLeader()
	}
}

func (s *sim) moveLeader() {
	candidates := slices.DeleteFunc(slices.Clone(s.members), func(m *simMember) bool { return !m.voter || !m.isUp() })
	if s.hasQuorum((*simMember).isUp) {
		s.leader, s.electionSince, s.quorumSince = oneOf(s, candidates...), time.Time{}, cmp.Or(s.quorumSince, time.Now())
		s.term++
	}
}

// formOrJoin forms a cluster if every node in the list of m runs and is empty, as real nodes do.
func (s *sim) formOrJoin(m *simMachine) {
	var listed []*simMachine
	for _, id := range m.process.listed {
		listed = append(listed, s.machine(id))
	}
	switch {
	case !slices.ContainsFunc(listed, func(other *simMachine) bool { return !other.mayFound() }):
		s.checkFormation(listed)
		s.formed, s.level = true, m.process.level
		for _, founder := range listed {
			founder.hasData, s.level = true, min(s.level, founder.process.level)
			s.members = append(s.members, &simMember{simMachine: founder, voter: true})
		}
	case s.leader != nil && m.process.level >= s.level && s.leader.accepts(m.process.settings["HIGHWATER_API_KEY"]):
		s.note("%s joins", m.id)
		m.hasData, s.members = true, append(s.members, &simMember{simMachine: m})
	}
}

func (m *simMachine) mayFound() bool {
	return m.networked() && !m.hasData && m.process.settings[setup.FormedSetting] == ""
}

func (m *simMachine) accepts(key string) bool {
	return bytes.Contains(m.files[authFile], []byte(sha256Of([]byte(key))))
}

// viewOf returns a node's response. It reports a member as healthy for a while after that has failed.
func (s *sim) viewOf(m *simMachine) wire.Cluster {
	view := wire.Cluster{Node: m.id, KeysDigest: s.digest(m.files[authFile])}
	if !m.hasData {
		return view
	}
	view.ClusterID, view.FeatureLevel = "simulated", s.level
	if self := s.member(m.id); self != nil && self.isUp() {
		view.Term = s.term
		if s.leader != nil {
			view.Leader = s.leader.id
		}
	}
	for _, other := range s.members {
		silence := time.Since(other.lastUp)
		n := wire.Node{
			ID: other.id, HTTPAddr: other.host + ":8400", ClusterAddr: other.host + ":8401", Role: wire.RoleNonvoter,
			Version: other.version, LastContactMS: new(silence.Milliseconds()),
			Healthy: view.Leader != "" && silence < noticeTime,
		}
		if other.simMachine == m {
			n.Version = m.process.version
		}
		if other.voter {
			n.Role = wire.RoleFollower
		}
		if !n.Healthy {
			n.Reason, n.OwnReason = "unreachable", "unreachable"
		}
		view.Nodes = append(view.Nodes, n)
	}
	return view
}

func (s *sim) digest(keys []byte) string {
	if s.digests[string(keys)] == "" {
		path := filepath.Join(s.root, "keys")
		testkit.Must(s.t, os.WriteFile(path, keys, 0o600))
		loaded, err := auth.Open(path)
		testkit.Must(s.t, err)
		s.digests[string(keys)] = loaded.Digest()
	}
	return s.digests[string(keys)]
}

var (
	errSimTimeout = errors.New("timeout")
	errSimRefused = errors.New("connection refused")
	errSimKey     = &lease.Error{Code: lease.CodeUnauthenticated, Detail: "the API key is unknown"}
)

// reach returns the machine whose node responds at a URL.
func (r *simRun) reach(url string, keys []string) (*simMachine, error) {
	host, _, _ := net.SplitHostPort(strings.TrimPrefix(url, "https://"))
	m := r.machine("n" + strings.TrimPrefix(host, "10.0.0."))
	switch {
	case m.off || r.apiDown[m]:
		return nil, errSimTimeout
	case !m.listens() || m.process.settings[harmfulSetting] == closesAPI:
		return nil, errSimRefused
	case !slices.ContainsFunc(keys, m.accepts):
		return nil, errSimKey
	}
	return m, nil
}

// A simRun is a nodeAPI.

func (r *simRun) ask(ctx context.Context, access setup.Access, urls []string) (views []survey.View, _ error) {
	var waited time.Duration
	err := r.step(ctx, 20*time.Millisecond, func() {
		for _, url := range urls {
			m, err := r.reach(url, access.APIKeys)
			view := survey.View{Destination: survey.Destination{Endpoint: url}, Err: err}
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
	return views, sleep(ctx, waited)
}

// serving returns the view of the first endpoint that knows a leader.
func (r *simRun) serving(access setup.Access, urls []string) (wire.Cluster, bool) {
	for _, url := range urls {
		if m, err := r.reach(url, access.APIKeys[:1]); err == nil {
			if view := r.viewOf(m); view.Leader != "" {
				return view, true
			}
		}
	}
	return wire.Cluster{}, false
}

func (r *simRun) health(ctx context.Context, access setup.Access, urls []string) (found survey.Health, err error) {
	for began, current := time.Now(), false; !current && err == nil; {
		err = r.step(ctx, time.Second, func() {
			view, ok := r.serving(access, urls)
			if !ok {
				found, current = survey.Health{State: survey.Unavailable, Causes: []string{"no leader"}}, true
				return
			}
			found, current = survey.Judge(view, time.Since(began))
			for _, n := range view.Nodes {
				if _, err := r.reach("https://"+n.HTTPAddr, access.APIKeys[:1]); err != nil && n.Healthy && n.Role != wire.RoleNonvoter {
					found.State, found.Causes = survey.Degraded, append(found.Causes, n.ID+": its API cannot be used")
				}
			}
		})
	}
	return found, err
}

func (r *simRun) remove(ctx context.Context, access setup.Access, urls []string, id string) (failure error) {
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
		if m.process != nil && m.hasData {
			m.process.removed = true
		}
	})
	return errors.Join(err, failure)
}
