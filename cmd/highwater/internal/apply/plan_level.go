package apply

import (
	"fmt"
	"slices"
)

// keepRollbackPossible removes from the plan each step that would let the cluster's feature level rise, unless the user
// gave --raise-feature-level. If such a step is a removal, it refuses the run. After the level has risen, the older
// release can no longer be run.
//
// The level rises by itself once every member responds and supports a higher level. So a member blocks the rise while
// it runs an old binary or is stopped. The steps at issue restart, start or remove the last such member.
func (p *planner) keepRollbackPossible() {
	level := p.featureLevel()
	// If no run has recorded the feature level and no node responds, assume the highest level that every installed binary
	// supports.
	if level == 0 {
		for _, m := range p.updatable() {
			if m.hasData && (level == 0 || m.installedLevel < level) {
				level = m.installedLevel
			}
		}
	}
	isNewer := func(m *machine) bool { return m.check.level > level }
	anyNewer := slices.ContainsFunc(p.updatable(), func(m *machine) bool { return isNewer(m) || m.runningLevel > level })
	if p.forms || level == 0 || !anyNewer {
		return
	}

	// levelBlockers are the members that are certain to keep the feature level from rising. A machine that cannot be
	// inspected is not among them, because it may return with a newer binary.
	levelBlockers := map[string]bool{}
	for _, m := range slices.Concat(p.updatable(), usable(p.leaving)) {
		isMember := p.cluster.IsMember(m.id) || !p.cluster.Exists() && m.hasData
		if isMember && (m.running == nil || m.runningLevel <= level || !m.hasData) {
			levelBlockers[m.id] = true
		}
	}
	if p.RaiseFeatureLevel {
		p.refuseLateJoins(level, levelBlockers)
		return
	}
	// raises reports whether a step on m would let the feature level rise, and so must be dropped from the plan. If the
	// step can stay, raises records in levelBlockers whether m still blocks the rise afterwards.
	raises := func(m *machine, verb string, holdsAfterwards bool) bool {
		mayHold := levelBlockers[m.id] || m.failure != "" && p.cluster.IsMember(m.id)
		isLast := len(levelBlockers) == 0 || len(levelBlockers) == 1 && levelBlockers[m.id]
		switch {
		case holdsAfterwards:
			levelBlockers[m.id] = true
		case mayHold && isLast:
			why := fmt.Sprintf("%s is not %s, because that lets the feature level rise above %d, which makes a rollback impossible. "+
				"Watch the upgraded nodes under load, and then add --raise-feature-level", m.id, verb, level)
			if slices.Contains(p.leaving, m) {
				p.refusals = append(p.refusals, why)
			} else {
				p.undone = append(p.undone, why)
			}
			return true
		default:
			delete(levelBlockers, m.id)
		}
		return false
	}
	// staying has the members whose removal was dropped from the plan. Their replacements must not be started either.
	staying := map[string]bool{}
	p.drop(func(s step) bool {
		switch s.action {
		case actEvict, actRemove:
			staying[s.id] = raises(s.machine, "removed", false)
			return staying[s.id]
		case actStart, actJoin:
			return staying[s.id] || raises(s.machine, "started", !isNewer(s.machine))
		case actRestart:
			return staying[s.id] || raises(s.machine, "restarted", !isNewer(s.machine))
		}
		return false
	})
}

// refuseLateJoins refuses a plan in which the feature level would rise before a new node with an old binary has joined,
// because that node could then not join. levelBlockers are the members that keep the level from rising at the start of
// the plan.
func (p *planner) refuseLateJoins(level int, levelBlockers map[string]bool) {
	for _, s := range p.steps {
		switch {
		case s.action == actEvict, s.action == actStart && s.check.level > level:
			delete(levelBlockers, s.id)
		case s.action != actJoin || s.check.level > level:
		case len(levelBlockers) > 0:
			levelBlockers[s.id] = true
		default:
			p.refusals = append(p.refusals, fmt.Sprintf("%s could not join, because the feature level would first rise above %d, "+
				"the highest that its binary supports: add --package with the other nodes' release", s.id, level))
		}
	}
}
