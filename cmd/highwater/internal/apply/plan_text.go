package apply

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/version"
)

// Step is a line of a plan.
type Step = lostquorum.Step

// Node is a node's version before and after a plan. A version is empty if it is unknown, or if the node has no binary.
type Node struct {
	ID            string `json:"id"`
	Host          string `json:"host"`
	VersionBefore string `json:"version_before"`
	VersionAfter  string `json:"version_after"`
	Downgrade     bool   `json:"downgrade"`
	// State is what a recovery has found on the machine.
	State string `json:"state,omitempty"`
}

// Versions describes the change, as in "v0.16.0 -> v0.15.0 (DOWNGRADE)".
func (n Node) Versions() string {
	if n.VersionBefore == n.VersionAfter {
		return cmp.Or(n.VersionBefore, "no known version")
	}
	text := cmp.Or(n.VersionBefore, "none") + " -> " + cmp.Or(n.VersionAfter, "unknown")
	if n.Downgrade {
		text += " (DOWNGRADE)"
	}
	return text
}

func (p *plan) nodes(f *facts) (nodes []Node) {
	for _, m := range slices.Concat(f.machines, f.leaving) {
		nodes = append(nodes, p.node(f, m))
	}
	return nodes
}

func (p *plan) node(f *facts, m *machine) Node {
	n := Node{ID: m.id, Host: m.host, VersionBefore: m.runningVersion, State: f.stateOf(m)}
	if member := f.cluster.Member(m.id); member.Healthy || m.failure != "" {
		n.VersionBefore = cmp.Or(member.Version, n.VersionBefore)
	}
	n.VersionAfter = n.VersionBefore
	// A node that is started or restarted will run the version of --package, or else of the binary on the PATH. The
	// exception is a systemd unit that runs another binary, for which the plan shows no change of version.
	if p.has(m.id, actStart, actJoin, actRestart) && (m.unitBinary == "" || m.unitBinary == m.binary || f.Package != "") {
		n.VersionAfter = m.check.version
	}
	before, after := version.Numbers(n.VersionBefore), version.Numbers(n.VersionAfter)
	n.Downgrade = after != nil && slices.Compare(after, before) < 0
	return n
}

// lines returns the plan as it is printed: the steps, followed by any cautions.
func (p *plan) lines(f *facts) (lines []Step) {
	if p.recovery != nil {
		return p.recoveryLines(f)
	}
	for _, s := range p.steps {
		lines = append(lines, p.linesOf(f, s)...)
	}
	if f.abandons() {
		lines = append(lines, Step{Action: "abandon", Text: "abandon the unfinished recovery"})
	}
	caution := func(text string) { lines = append(lines, Step{Action: "caution", Text: "caution: " + text}) }
	if len(p.with(actRestart)) > 0 && len(f.machines) == 1 {
		caution("the cluster has no other node, so requests pause during the restart")
	}
	if f.RotateCA == setup.Sign {
		caution("clients that do not trust the new CA yet will be locked out, and lose their leases")
	}
	return lines
}

func (p *plan) linesOf(f *facts, s step) (lines []Step) {
	line := func(action, text string, details ...string) []Step {
		return []Step{{Action: action, Node: s.id, Text: text, Details: details}}
	}
	switch s.action {
	case actUpdate:
		for _, change := range f.changes {
			lines = append(lines, Step{Action: "update", Text: "update " + change.Path + ": " + change.What})
		}
	case actCopy:
		if s.isBlank() {
			return line("copy", "copy to "+s.id+": "+strings.Join(s.names, ", "))
		} else if len(s.names) > 0 {
			return line("copy", "copy to "+s.id+": "+describe(s.have, s.want, s.names), f.copyDetails(s)...)
		}
	case actEnable:
		return line("enable", "enable "+s.id+", so that it starts after a reboot")
	case actEvict, actRemove:
		if s.replaced {
			return line("remove", "remove "+s.id+" from the cluster, so that its successor can join")
		}
		return line("remove", "remove "+s.id+" from the cluster, and disable its service")
	case actStart, actJoin:
		text := "start " + s.id
		if s.check.installs {
			text = "install the package, and " + text
		}
		if p.forms {
			text += " as part of a NEW CLUSTER"
		}
		return line("start", text, p.versionDetails(f, s.machine)...)
	case actRestart:
		before, after := s.running, s.check.environment
		if before == nil {
			before, after = s.haveSettings, s.wantSettings
		}
		details := append(p.versionDetails(f, s.machine), f.settingDetails(before, after)...)
		return line("restart", "restart "+s.id+", for "+strings.Join(s.reasons, ", "), details...)
	}
	return lines
}

func (p *plan) versionDetails(f *facts, m *machine) []string {
	switch n := p.node(f, m); {
	case n.VersionBefore != n.VersionAfter:
		return []string{"version: " + n.Versions()}
	case m.check.installs || m.stale:
		return []string{"version: another build of " + n.Versions()}
	}
	return nil
}

func (f *facts) copyDetails(s step) (details []string) {
	if slices.Contains(s.names, authFile) {
		details = slices.Concat(keysOnlyIn(s.want, s.have, "add the API key "), keysOnlyIn(s.have, s.want, "revoke the API key "))
	}
	if slices.Contains(s.names, settingsFile) {
		details = append(details, f.settingDetails(s.haveSettings, s.wantSettings)...)
	}
	return details
}

// credential matches a value that may contain an API key, or a URL's password.
var credential = regexp.MustCompile(`hwk_|@`)

// settingDetails lists the variables that differ. It shows a value only if the variable is known not to be secret.
func (f *facts) settingDetails(before, after map[string]string) (details []string) {
	before, after = maps.Clone(before), maps.Clone(after)
	for _, name := range incidentalVariables {
		delete(before, name)
		delete(after, name)
	}
	for _, name := range changedVariables(before, after) {
		show := func(variables map[string]string) string {
			switch value, found := variables[name]; {
			case !found:
				return "(unset)"
			case !slices.Contains(f.PublicSettings, name) || credential.MatchString(value):
				return "(hidden)"
			case value == "" || strings.ContainsAny(value, " \t\r\n"):
				return strconv.Quote(value)
			default:
				return strings.ToValidUTF8(value, "?")
			}
		}
		details = append(details, fmt.Sprintf("%s: %s -> %s", name, show(before), show(after)))
	}
	return details
}

// stateOf says in a few words what a recovery has found on a machine.
func (f *facts) stateOf(m *machine) string {
	switch {
	case f.Recovery == nil:
		return ""
	case m.lost:
		return "lost"
	case m.isNew() && !m.data.InMemory && m.data.Problem == "":
		return "new"
	}
	return m.node().State()
}

// recoveryLines describes a recovery in the order of its steps.
func (p *plan) recoveryLines(f *facts) []Step {
	steps := func(actions ...action) (lines []Step) {
		for _, s := range p.steps {
			if slices.Contains(actions, s.action) {
				lines = append(lines, p.linesOf(f, s)...)
			}
		}
		return lines
	}
	var stop []Step
	for _, m := range slices.Concat(f.named(p.recovery.Cleared), usable(f.leaving)) {
		if m.enabled || !m.isStopped() {
			stop = append(stop, Step{Action: "stop", Node: m.id, Text: "stop " + m.id + ", and disable its service"})
		}
	}
	lines := append(steps(actUpdate), f.forRecovery().Lines(p.recovery, append(stop, steps(actCopy)...), steps(actStart, actRestart))...)
	if !p.recovery.Begins() {
		return lines
	}
	lost := slices.Clone(f.Recovery.Lost)
	for _, old := range f.lineage.Abandoned {
		lost = append(lost, old.Node+"="+old.Cluster)
	}
	for _, name := range lost {
		lines = append(lines, Step{Action: "caution", Text: "caution: the machine of " + name + " must never boot with its data"})
	}
	return lines
}
