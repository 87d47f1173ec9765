package apply

import (
	"bytes"
	"crypto/x509"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/versioned"
)

// justBefore is how recent a change must be for the nodes not to have told a run of it. It covers one survey that waits
// for a lost machine, and the call that follows.
const justBefore = 3500 * time.Millisecond

func longAgo(t time.Time) bool { return time.Since(t) > justBefore }

func (m *simMember) serves() bool { return m != nil && m.isUp() && longAgo(m.upSince) }

// checkStop is rule 1: a run never stops a serving voter that the quorum needs, unless it is the only one.
func (r *simRun) checkStop(stopped *simMachine, restarts bool) {
	if stopped.process == nil || stopped.process.data == nil {
		return
	}
	c := stopped.process.data.cluster
	m := c.member(stopped.id)
	if stopped.disk == nil && !slices.ContainsFunc(r.rescued(), func(b nodeapi.Backup) bool { return b.ClusterID == c.id }) {
		r.violate("%s was stopped, although only its memory had its data", stopped.id)
	}
	if !m.serves() || c.leader == nil || !c.hasQuorum(func(m *simMember) bool { return m.disk != nil || !m.isUp() }) {
		return
	}
	if r.request.Recovery != nil && !restarts && longAgo(c.quorumSince) {
		r.violate("recovery rule 6: %s was stopped, although its cluster had a quorum", m.id)
	}
	for _, other := range c.members {
		if other.pausedByHand && other.serves() && other.process.paused && !r.apiDown[other.simMachine] && longAgo(r.pausedAt) &&
			restarts && !slices.Contains(r.stopped, m.id) && other.process.settings[harmfulSetting] == "" && !other.keepsOldKeys {
			r.violate("rule 1: %s was restarted, although %s was paused", m.id, other.id)
		}
	}
	seemsUp := func(other *simMember) bool {
		return other != m && (other.isUp() || !longAgo(other.lastUp) && other.stoppedAt.Before(other.lastUp))
	}
	alone := !slices.ContainsFunc(c.members, func(other *simMember) bool { return other != m && other.voter })
	if m.voter && !alone && !c.hasQuorum(seemsUp) && longAgo(c.quorumSince) {
		r.violate("rule 1: %s was stopped, although the quorum needed it", m.id)
	}
	if slices.Contains(r.stopped, m.id) && m.process.settings[harmfulSetting] == "" && !r.apiDown[stopped] && longAgo(c.quorumSince) &&
		m.simLies == (simLies{}) {
		r.violate("rule 1: %s was restarted again, although it had not failed", m.id)
	}
	r.stopped = append(r.stopped, m.id)
}

// checkFormation, checkCopy and checkRemoval are rule 2: a run never forms a second cluster, moves data, or evicts a
// member that serves, except by --remove.
func (s *sim) checkFormation(founders []*simMachine) {
	s.note("%d nodes form a cluster", len(founders))
	if len(s.clusters) > 0 && slices.ContainsFunc(founders, func(m *simMachine) bool { return !m.process.paused }) {
		s.violate("rule 2: a second cluster has formed")
	}
}

func (r *simRun) checkCopy(m *simMachine, files setup.Files) {
	if m.disk != nil && bytes.Contains(files[settingsFile], []byte(losesData)) {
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
			if !slices.Contains(joinSettings, name) && name != setup.FormedSetting && name != "HIGHWATER_PAUSED" {
				r.violate("rule 4: %s runs with another %s", id, name)
			}
		}
		if r.request.Package != "" && r.request.Package != r.packagePath(m.process.simRelease) {
			r.violate("rule 4: %s runs %s", id, m.process.version)
		}
	}
}

// checkCarriedOut is rule 7: exit code 0 means that every request was carried out, whatever the machines have said.
// keys are those that the removed machines had.
func (r *simRun) checkCarriedOut(o outcome, keys []string) {
	if r.shared || time.Since(r.lastFault) < 3*justBefore { // the run cannot know what happened after its last look
		return
	}
	if !HasFormed(r.dir) {
		r.violate("rule 7: the directory does not say that the cluster has formed")
	}
	for id, files := range r.readNodes() {
		r.checkNode(r.machine(id), files, o, keys)
	}
	for _, id := range r.request.Remove {
		m := r.machine(id)
		if r.member(id) != nil || (m.active || m.enabled) && !strings.Contains(o.warnings, id+" cannot be used") {
			r.violate("rule 7: %s is still a member, runs, or is enabled", id)
		}
	}
	if !r.grants() {
		r.violate("rule 7: the cluster does not grant")
	}
}

func (r *simRun) checkNode(m *simMachine, files setup.Files, o outcome, keys []string) {
	record, _ := versioned.Decode[machineRecord](m.files[machineRecordFile])
	switch member := r.member(m.id); {
	case member == nil || !member.isUp() || !member.voter || m.process.paused:
		r.violate("rule 7: %s does not vote, or is paused", m.id)
	case !m.enabled && (slices.Contains(r.request.Start, m.id) || !strings.Contains(o.warnings, m.id+" is disabled") || !m.disabledByHand):
		r.violate("rule 7: %s is not enabled", m.id)
	case m.hidesProcess || m.lacksALink && len(r.members) > 1:
		r.violate("rule 7: %s is not healthy", m.id)
	case r.digest(m.loadedKeys()) != r.digest(files[authFile]) || slices.ContainsFunc(keys, m.accepts):
		r.violate("rule 7: %s accepts other API keys than it should", m.id)
	case record == nil || record.New:
		r.violate("rule 7: %s has no record that it has served", m.id)
	case r.replaces == nil:
		for _, name := range r.revoked[:min(len(r.revoked), 3)] {
			for id := range apiKeys(setup.Files{authFile: []byte(keyLine(name))}) {
				if !slices.Contains(record.Revoked, id) {
					r.violate("rule 7: %s has forgotten that the API key %s is revoked", m.id, name)
				}
			}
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
	members := slices.DeleteFunc(slices.Clone(s.members), func(m *simMember) bool { return m.disk == nil || !slices.Contains(s.nodeIDs(), m.id) })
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
