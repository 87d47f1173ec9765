package apply

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/version"
)

// isTooOld reports whether v is older than [version.Oldest]. It reports false for "", which is an unknown version.
func isTooOld(v string) bool { return v != "" && version.TooOld(v) }

// whyTooOld returns a refusal if the binary that a machine would run at its next start is older than [version.Oldest].
// Otherwise it returns "".
func (f *facts) whyTooOld(m *machine) string {
	switch {
	// Report nothing if the version is recent enough. Also report nothing if checking the new files on the machine has
	// failed: after a failed upload, m.check.version is not the version that --package would install.
	case !isTooOld(m.check.version), m.check.failure != "":
		return ""
	case f.Package != "":
		return fmt.Sprintf("--package: must have %s or later, not %s", version.Oldest, m.check.version)
	}
	return fmt.Sprintf("it has %s, which is older than %s: add --package", m.check.version, version.Oldest)
}

// runningTooOld returns the versions of the nodes that run a release before [version.Oldest], by their IDs.
func (f *facts) runningTooOld() map[string]string {
	old := map[string]string{}
	for _, n := range f.cluster.Current.Nodes { // ask the cluster too, because ssh may not reach every member
		if n.Healthy && isTooOld(n.Version) {
			old[n.ID] = n.Version
		}
	}
	for _, m := range slices.Concat(f.machines, f.leaving) {
		if m.running != nil && isTooOld(m.runningVersion) {
			old[m.id] = m.runningVersion
		}
	}
	return old
}

// refuseMixedReleases refuses a plan that would start a supported release while another node still runs a release
// before [version.Oldest], because the two would not work together.
func (p *planner) refuseMixedReleases() {
	old := p.runningTooOld()
	// Ignore old processes on the nodes that the plan starts as stopped members or as a new cluster (actStart). Those
	// steps run together, and first stop any old process on their nodes.
	for _, s := range p.with(actStart) {
		delete(old, s.id)
	}
	for _, s := range p.steps {
		switch s.action {
		case actEvict, actRemove:
			delete(old, s.id)
		case actStart, actJoin, actRestart:
			delete(old, s.id)
			if len(old) > 0 && !version.TooOld(s.check.version) {
				p.refusals = append(p.refusals, adviseUpgrade(s.machine, old))
				return
			}
		}
	}
}

func adviseUpgrade(m *machine, old map[string]string) string {
	var nodes []string
	for _, id := range slices.Sorted(maps.Keys(old)) {
		nodes = append(nodes, id+" runs "+old[id])
	}
	return fmt.Sprintf("%s would run %s, but this command requires every member to run %s or later, and %s: %s. For each node that you stop, add --start ID",
		m.id, m.check.version, version.Oldest, strings.Join(nodes, ", "), version.UpgradeAdvice)
}
