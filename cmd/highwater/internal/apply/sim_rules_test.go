package apply

import (
	"bytes"
	"crypto/x509"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// justBefore is how recent a change must be for the nodes not to have told a run of it. It covers one survey that waits
// for a lost machine, and the call that follows.
const justBefore = 3500 * time.Millisecond

func longAgo(t time.Time) bool { return time.Since(t) > justBefore }

func (m *simMember) serves() bool { return m != nil && m.isUp() && longAgo(m.upSince) }

// checkStop is rule 1: a run never stops a serving voter that the quorum needs, unless it is the only one.
func (r *simRun) checkStop(stopped *simMachine) {
	m := r.member(stopped.id)
	if !m.serves() || r.leader == nil {
		return
	}
	seemsUp := func(other *simMember) bool {
		return other != m && (other.isUp() || !longAgo(other.lastUp) && other.stoppedAt.Before(other.lastUp))
	}
	alone := !slices.ContainsFunc(r.members, func(other *simMember) bool { return other != m && other.voter })
	if m.voter && !alone && !r.hasQuorum(seemsUp) && longAgo(r.quorumSince) {
		r.violate("rule 1: %s was stopped, although the quorum needed it", m.id)
	}
	if slices.Contains(r.stopped, m.id) && m.process.settings[harmfulSetting] == "" && !r.apiDown[stopped] && longAgo(r.quorumSince) {
		r.violate("rule 1: %s was restarted again, although it had not failed", m.id)
	}
	r.stopped = append(r.stopped, m.id)
}

// checkFormation, checkCopy and checkRemoval are rule 2: a run never forms a second cluster, moves data, or evicts a
// member that serves, except by --remove.
func (s *sim) checkFormation(founders []*simMachine) {
	s.note("%d nodes form a cluster", len(founders))
	if s.formed {
		s.violate("rule 2: a second cluster has formed")
	}
}

func (r *simRun) checkCopy(m *simMachine, files setup.Files) {
	if m.hasData && bytes.Contains(files[settingsFile], []byte(losesData)) {
		r.violate("rule 2: %s would start without its data", m.id)
	}
}

func (r *simRun) checkRemoval(m *simMember) {
	if m.serves() && !slices.Contains(r.request.Remove, m.id) {
		r.violate("rule 2: %s was evicted while it served", m.id)
	}
}

// checkRevocation is rule 3: a revocation reaches every usable machine, even in a run that fails.
func (r *simRun) checkRevocation() {
	for _, c := range r.connections {
		if c.broken || c.m.diskFull || !slices.Contains(r.nodeIDs(), c.m.id) {
			continue
		}
		for _, name := range r.revoked {
			if bytes.Contains(c.m.files[authFile], []byte(`"`+name+`"`)) {
				r.violate("rule 3: %s still accepts the API key %s", c.m.id, name)
			}
		}
	}
}

// checkSuccess is rule 4: a run exits with 0 only if each running process has the directory's settings, and the
// package's version.
func (r *simRun) checkSuccess() {
	for id, files := range r.readNodes() {
		m := r.machine(id)
		if names := differing(m.files, files); len(names) > 0 {
			r.violate("rule 4: %s lacks the directory's %s", id, names)
		}
		if !saysFormed(files) {
			r.violate("rule 4: %s would form a second cluster if all disks were lost", id)
		}
		if m.process == nil {
			continue
		}
		for _, name := range changedVariables(m.process.settings, settingsOf(files)) {
			if !slices.Contains(joinSettings, name) && name != setup.FormedSetting {
				r.violate("rule 4: %s runs with another %s", id, name)
			}
		}
		if r.request.Package != "" && r.request.Package != r.packagePath(m.process.simRelease) {
			r.violate("rule 4: %s runs %s", id, m.process.version)
		}
	}
}

// checkRefusal is rule 5: a refusal changes nothing.
func (r *simRun) checkRefusal(before map[string]string) {
	if r.changes > 0 || !r.shared && !maps.Equal(before, r.readDirectory()) {
		r.violate("rule 5: a refused run has changed a machine or the directory")
	}
}

// checkLocks fails if a run changes something while it has no lock at all.
func (r *simRun) checkLocks(change string) {
	if !slices.ContainsFunc(r.connections, func(c *simConnection) bool { return c.holdsLock() || !longAgo(c.noticedAt) }) {
		r.violate("a run without locks %s", change)
	}
}

// checkTrust fails if two members would reject each other's certificates, which the model's cluster would not notice.
func (s *sim) checkTrust() {
	if s.rotation == "" {
		return
	}
	members := slices.DeleteFunc(slices.Clone(s.members), func(m *simMember) bool { return !m.hasData || !slices.Contains(s.nodeIDs(), m.id) })
	for _, m := range members {
		trusted := casOf(m.files)
		for _, other := range members {
			chain, _ := certs.Parse(other.id, other.files[other.id+".crt"])
			if !slices.ContainsFunc(trusted, func(ca *x509.Certificate) bool { return bytes.Equal(ca.SubjectKeyId, chain[0].AuthorityKeyId) }) {
				s.violate("%s does not trust the certificate of %s", m.id, other.id)
			}
		}
	}
}

// Rule 6, that there is no dead end, is sim.finish.
