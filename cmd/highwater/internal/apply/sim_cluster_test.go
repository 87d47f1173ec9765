package apply

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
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
	listenTime    = 10 * time.Second
	restartDelay  = 5 * time.Second
)

// simCluster is a Raft cluster, as far as membership and availability go. An application keeps asking it for tokens, and
// for values of one sequence.
type simCluster struct {
	id      string
	members []*simMember
	leader  *simMember
	// electionSince is zero unless an election is under way. quorumSince is when a leader last ended a time without a quorum.
	electionSince, quorumSince time.Time
	term                       uint64
	level                      int
	full                       string // why it refuses new leases
	simState

	// replaces is the cluster that was lost before this one began, or nil.
	replaces   *simCluster
	finished   bool // its recovery
	hasGranted bool
}

const simSequence = "invoices"

// simState is what the log holds.
type simState struct {
	index                uint64
	lastToken, lastValue lease.Token
	hasSequence, frozen  bool
}

// simData is a data directory.
type simData struct {
	cluster *simCluster
	simState
	term            uint64
	writtenAt       time.Time
	paused, corrupt bool
}

type simMember struct {
	*simMachine
	voter   bool
	version string
	// upSince is zero while it takes no part in the cluster. lastUp is when it last did.
	upSince, lastUp time.Time
}

func (m *simMember) isUp() bool { return !m.upSince.IsZero() }

func (c *simCluster) member(id string) *simMember {
	for _, m := range c.members {
		if m.id == id {
			return m
		}
	}
	return nil
}

// hasQuorum reports whether the voters that satisfy a condition are a majority.
func (c *simCluster) hasQuorum(counts func(*simMember) bool) bool {
	balance := 0
	for _, m := range c.members {
		if m.voter && counts(m) {
			balance++
		} else if m.voter {
			balance--
		}
	}
	return balance > 0
}

func (c *simCluster) grants() bool {
	return c.leader != nil && c.hasQuorum(func(m *simMember) bool { return m.isUp() && m.process != nil && !m.process.paused && m.disk != nil })
}

func autoFloor() lease.Token { return lease.Token(1e14 + time.Now().UnixMilli()) }

// advance lets systemd and the nodes do what they do by themselves.
func (s *sim) advance() {
	if s.kube != nil {
		s.reconcile()
	}
	for _, m := range slices.Concat(s.machines, s.abandoned) {
		if m.off && !m.bootsAt.IsZero() && time.Now().After(m.bootsAt) {
			s.boot(m)
		}
		m.supervise()
	}
	for _, m := range s.machines {
		if !m.networked() {
			continue
		}
		switch data := m.process.data; {
		case data == nil || data.cluster == s.simCluster && s.member(m.id) == nil:
			s.formOrJoin(m)
		case data.cluster != s.simCluster && s.tellsOldNodes && s.leader != nil:
			m.process, m.retryAt = nil, time.Now().Add(restartDelay)
		}
	}
	for _, c := range s.clusters {
		s.advanceCluster(c)
	}
}

func (s *sim) advanceCluster(c *simCluster) {
	now, lowest := time.Now(), nextRelease.level
	for _, m := range c.members {
		if m.isUp() {
			m.lastUp = now
		}
		if !m.networked() || m.process.data == nil || m.process.data.cluster != c {
			m.upSince, lowest = time.Time{}, 0
			continue
		}
		if !m.isUp() {
			m.upSince, m.lastUp, m.version = now, now, m.process.version
		}
		isSecond := s.kube != nil && c.leader != nil && c.hasQuorum(func(v *simMember) bool { return v == c.leader }) // even during a pause
		m.voter = m.voter || (c.grants() || isSecond) && now.Sub(m.upSince) > promotionTime && !m.neverCatchesUp
		lowest = min(lowest, m.process.level)
	}
	s.elect(c)
	if c.leader == nil {
		return
	}
	c.level = max(c.level, lowest)
	if c.grants() {
		s.issue(c)
	}
	for _, m := range c.members {
		if m.isUp() {
			m.process.data.simState, m.process.data.term, m.process.data.writtenAt = c.simState, c.term, now
		}
	}
}

// issue serves the application, which starts its sequence at a fixed number if the cluster does not know that.
func (s *sim) issue(c *simCluster) {
	c.index++
	c.lastToken++
	if !c.hasSequence {
		c.hasSequence, c.frozen, c.lastValue = true, false, 1000
	}
	if !c.frozen {
		c.lastValue++
	}
	s.checkGrant(c)
	c.hasGranted = true
}

func (s *sim) elect(c *simCluster) {
	switch {
	case !c.hasQuorum((*simMember).isUp):
		c.leader, c.electionSince, c.quorumSince = nil, time.Time{}, time.Time{}
	case c.leader != nil && c.leader.isUp() && slices.Contains(c.members, c.leader):
	case c.electionSince.IsZero():
		c.leader, c.electionSince = nil, time.Now()
	case time.Since(c.electionSince) > electionTime:
		s.moveLeader(c)
	}
}

func (s *sim) moveLeader(c *simCluster) {
	candidates := slices.DeleteFunc(slices.Clone(c.members), func(m *simMember) bool { return !m.voter || !m.isUp() })
	if c.hasQuorum((*simMember).isUp) {
		c.leader, c.electionSince, c.quorumSince = oneOf(s, candidates...), time.Time{}, cmp.Or(c.quorumSince, time.Now())
		c.term++
	}
}

// found makes a cluster, which is the current one from then on.
func (s *sim) found(state simState, level int, founders ...*simMachine) {
	c := &simCluster{id: fmt.Sprint("c", len(s.clusters)+1), simState: state, level: level}
	if len(s.clusters) > 0 {
		c.replaces = s.simCluster
	}
	c.lastToken, c.frozen = max(c.lastToken, autoFloor()), true
	for _, m := range founders {
		c.members = append(c.members, &simMember{simMachine: m, voter: true})
		m.store(&simData{cluster: c, simState: c.simState})
	}
	s.simCluster, s.clusters = c, append(s.clusters, c)
}

// formOrJoin forms a cluster if every node in the list of m runs and is empty, as real nodes do.
func (s *sim) formOrJoin(m *simMachine) {
	var listed []*simMachine
	level := m.process.level
	for _, id := range m.process.listed {
		listed = append(listed, s.machine(id))
	}
	switch {
	case !slices.ContainsFunc(listed, func(other *simMachine) bool { return !other.mayFound() }):
		s.checkFormation(listed)
		for _, founder := range listed {
			level = min(level, founder.process.level)
		}
		s.found(simState{}, level, listed...)
	case s.member(m.id) != nil:
	case s.leader != nil && s.leader.listens() && level >= s.level && s.leader.accepts(m.process.settings["HIGHWATER_API_KEY"]):
		s.note("%s joins", m.id)
		m.store(&simData{cluster: s.simCluster})
		s.members = append(s.members, &simMember{simMachine: m})
	}
}

func (m *simMachine) mayFound() bool {
	return m.networked() && m.process.data == nil && (m.process.settings[setup.FormedSetting] == "" || m.process.paused)
}

// loadedKeys returns the auth file that the running node uses.
func (m *simMachine) loadedKeys() []byte {
	if !m.keepsOldKeys {
		m.process.keys = m.files[authFile]
	}
	return m.process.keys
}

func (m *simMachine) accepts(key string) bool {
	return bytes.Contains(m.loadedKeys(), []byte(sha256Of([]byte(key))))
}

// viewOf returns a node's response. It reports a member as healthy for a while after that has failed.
func (s *sim) viewOf(m *simMachine) wire.Cluster {
	view, data := wire.Cluster{Node: m.id, KeysDigest: s.digest(m.loadedKeys())}, m.process.data
	if data == nil {
		return view
	}
	c := data.cluster
	view.ClusterID, view.FeatureLevel, view.CommitIndex, view.LastToken = c.id, c.level, data.index, data.lastToken
	view.Full = c.full
	if self := c.member(m.id); self != nil && self.isUp() {
		view.Term = c.term
		if c.leader != nil {
			view.Leader = c.leader.id
		}
	}
	for _, other := range c.members {
		silence := time.Since(other.lastUp)
		n := wire.Node{
			ID: other.id, HTTPAddr: other.host + ":8400", ClusterAddr: other.host + ":8401", Role: wire.RoleNonvoter,
			Version: other.version, LastContactMS: new(silence.Milliseconds()),
			Healthy: view.Leader != "" && silence < noticeTime, Paused: other.process != nil && other.process.paused,
		}
		if other.simMachine == m {
			n.Version = m.process.version
		}
		if other.voter {
			n.Role = wire.RoleFollower
		}
		if other.isUp() && other.disk == nil {
			n.Healthy, n.FilesDisappeared, n.Reason = false, true, "its files are gone"
		} else if !n.Healthy {
			n.Reason = "unreachable"
		}
		n.OwnReason = n.Reason
		if other.isUp() && other.lacksALink && len(c.members) > 1 {
			view.BrokenLinks = append(view.BrokenLinks, wire.Link{From: other.id, To: "another"})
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
