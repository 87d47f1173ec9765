package apply

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// listRevoked collects the API keys that any machine has or had, and that the auth file in the cluster's directory no
// longer lists.
func (p *planner) listRevoked() {
	current := map[string]string{}
	for _, m := range p.machines {
		maps.Copy(current, apiKeys(m.want))
		p.revoked = slices.AppendSeq(p.revoked, maps.Keys(apiKeys(m.have)))
		if m.record != nil {
			p.revoked = append(p.revoked, m.record.Revoked...)
		}
	}
	slices.Sort(p.revoked)
	p.revoked = slices.DeleteFunc(slices.Compact(p.revoked), func(id string) bool {
		_, found := current[id]
		return found
	})
}

func (m *machine) hasRevokedKey() bool { return keysOnlyIn(m.have, m.want, "") != nil }

// planRevocation makes the fallback plan for when the new files have failed their check on the machines. That plan only
// removes revoked API keys from the machines' auth files.
func (p *planner) planRevocation() {
	p.leave("only API keys are revoked, because a check has failed")
	p.undone = append(p.undone, p.failedChecks...)
	for _, m := range slices.DeleteFunc(usable(p.machines), func(m *machine) bool { return !m.hasRevokedKey() }) {
		p.add(step{action: actCopy, machine: m, names: []string{authFile}})
	}
	p.reportSkippedNodes()
	p.listRevoked()
}

// withOnlyRevocations returns the files that a machine should get (want), but with an auth file that any release can
// read, so that it need not be checked on the machine. That auth file has two kinds of lines:
//   - the machine's current lines (from have), for the API keys that want still lists;
//   - the lines of newly generated API keys for the operator and for joining.
func withOnlyRevocations(have, want setup.Files) setup.Files {
	var content []byte
	keep := func(from, others setup.Files, wanted func(name string, shared bool) bool) {
		theirs := apiKeys(others)
		for line := range bytes.Lines(textOf(from[authFile])) {
			for id, name := range apiKeys(setup.Files{authFile: line}) {
				if _, shared := theirs[id]; wanted(name, shared) {
					content = append(append(content, bytes.TrimSpace(line)...), '\n')
				}
			}
		}
	}
	keep(have, want, func(_ string, shared bool) bool { return shared })
	keep(want, have, func(name string, shared bool) bool {
		return !shared && (name == setup.OperatorKey || name == setup.JoinKey)
	})
	// If no line of the auth file is left, use the complete auth file from want instead. A node would refuse an empty
	// file, and keep accepting the revoked API keys.
	if content == nil {
		return want
	}
	want = maps.Clone(want)
	want[authFile] = content
	return want
}

// adjustKeys makes the decisions about the auth file that depend on the machines: whether the run revokes a key, and whether
// it needs a new join key.
func (r *Run) adjustKeys(context.Context) error {
	f := &r.facts
	r.revokes = slices.ContainsFunc(usable(f.machines), (*machine).hasRevokedKey)
	// A recovery rotates the join key, so that a lost machine cannot join again, unless an unfinished attempt has already
	// rotated it.
	recovers := f.Recovery != nil && !f.forRecovery().Continues() && !f.lineage.Recovery.IsRepeatable()
	// --replace also rotates the API key with which nodes join, because the lost disk has a copy of that key. Once the
	// new node has data, repeating the command does not rotate the key again.
	isReplaced := func(m *machine) bool { return slices.Contains(f.Replace, m.id) && !m.hasData }
	if recovers || slices.ContainsFunc(f.leaving, r.leavesWithJoinKey) || slices.ContainsFunc(usable(f.machines), isReplaced) {
		return r.rotateJoinKey()
	}
	for _, m := range usable(f.machines) {
		if f.failedChecks != nil {
			m.setWant(withOnlyRevocations(m.have, m.want))
		}
	}
	return nil
}

// leavesWithJoinKey reports whether m, a machine that --remove names, may have a valid copy of the API key with which
// nodes join. It is false once the removal is complete, so that repeating the command changes nothing.
func (r *Run) leavesWithJoinKey(m *machine) bool {
	key := m.haveSettings["HIGHWATER_API_KEY"]
	return r.dir.lists(m.id) || r.cluster.IsMember(m.id) || r.dir.update.IsJoinKey(key)
}

// rotateJoinKey plans the changes to the cluster's directory again, this time with a new API key for nodes to join
// with.
func (r *Run) rotateJoinKey() error {
	if err := r.dir.plan(r.facts.Request, true); err != nil {
		return err
	}
	u, earlier := r.dir.update, r.cluster.Access.APIKeys
	r.facts.changes, r.cluster.Access = u.Changes, u.AccessDuring()
	for _, key := range earlier {
		r.cluster.AddKey(key)
	}
	for _, m := range r.facts.machines {
		m.setWant(withPauseOf(m.have, u.NodeFiles(m.id, m.before)))
	}
	return nil
}
