package apply

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/version"
)

// Step is a line of a plan. It contains no secret.
type Step struct {
	// Action is update, copy, enable, remove, start, restart, abandon or caution, or in a recovery back-up, stop, recover,
	// set-aside or finish.
	Action string `json:"action"`
	Node   string `json:"node,omitempty"`
	Text   string `json:"text"`
	// Details are the settings and API keys that the step changes.
	Details []string `json:"details,omitempty"`
}

// Node is what a plan means for a node's version. A version is empty if it is unknown, or if the node has no binary.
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
	if member := f.cluster.member(m.id); member.Healthy || m.failure != "" {
		n.VersionBefore = cmp.Or(member.Version, n.VersionBefore)
	}
	n.VersionAfter = n.VersionBefore
	// The inspection knows the version of the binary on the PATH, but a unit can name another.
	if p.has(m.id, actStart, actJoin, actRestart) && (m.unitBinary == "" || m.unitBinary == m.binary || f.Package != "") {
		n.VersionAfter = m.check.version
	}
	before, after := version.Numbers(n.VersionBefore), version.Numbers(n.VersionAfter)
	n.Downgrade = after != nil && slices.Compare(after, before) < 0
	return n
}

// lines describes the steps, and adds the cautions.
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
	line := func(action, text string, details ...string) []Step { return []Step{{action, s.id, text, details}} }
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

// settingDetails shows the values of only those variables that are known to be no secret.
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

// stateOf says in a word what a recovery has found on a machine.
func (f *facts) stateOf(m *machine) string {
	switch {
	case f.Recovery == nil:
		return ""
	case m.lost:
		return "lost"
	case m.data.inMemory:
		return "data only in memory"
	case m.data.problem != "":
		return "unreadable data"
	case m.hasData:
		return "data"
	case m.isNew():
		return "new"
	}
	return "empty"
}

// recoveryLines describes a recovery in the order of its steps.
func (p *plan) recoveryLines(f *facts) (lines []Step) {
	steps := func(actions ...action) {
		for _, s := range p.steps {
			if slices.Contains(actions, s.action) {
				lines = append(lines, p.linesOf(f, s)...)
			}
		}
	}
	line := func(action, id, format string, args ...any) {
		lines = append(lines, Step{Action: action, Node: id, Text: fmt.Sprintf(format, args...)})
	}
	begins, record := p.recovery.begins(), f.lineage.Recovery
	steps(actUpdate)
	for _, m := range p.recovery.cleared {
		if begins && f.cluster.views[m.id].ClusterID != "" {
			line("back-up", m.id, "save a backup of %s in %s", m.id, path.Join(f.Dir, rescuedDir))
		}
	}
	for _, m := range slices.Concat(p.recovery.cleared, usable(f.leaving)) {
		if m.enabled || !m.isStopped() {
			line("stop", m.id, "stop %s, and disable its service", m.id)
		}
	}
	steps(actCopy)
	var kept []*machine
	if begins {
		lines = append(lines, f.sourceLine())
		if p.recovery.source == fromSurvivor {
			kept = f.candidates()
		}
	}
	for _, m := range p.recovery.cleared {
		if aside := path.Join(m.realDataDir(), "lost+found"); len(kept) > 1 && slices.Contains(kept, m) {
			line("set-aside", m.id, "move the data of %s into %s, unless it is the survivor", m.id, aside)
		} else if m.hasData && !slices.Contains(kept, m) {
			line("set-aside", m.id, "move the data of %s into %s", m.id, aside)
		}
	}
	if begins || !record.Finished {
		line("finish", "", "finish the recovery, and resume the new cluster")
	}
	steps(actStart, actRestart)
	if begins {
		for _, text := range f.recoveryCautions() {
			line("caution", "", "caution: %s", text)
		}
	}
	return lines
}

func (f *facts) sourceLine() Step {
	s := Step{Action: "recover"}
	ids := slices.Sorted(slices.Values(idsOf(f.candidates())))
	if len(ids) == 1 && f.source() != fromNothing {
		s.Node = ids[0]
	}
	switch b := f.sourceBackup(); {
	case f.source() == fromNothing:
		s.Text = "form a NEW CLUSTER, which knows no token and no sequence"
	case f.source() == fromSurvivor && len(ids) == 1:
		s.Text = "recover " + s.Node + " as a NEW CLUSTER"
	case f.source() == fromSurvivor:
		s.Text = "recover whichever of " + strings.Join(ids, ", ") + " has the newest log as a NEW CLUSTER"
	case b == nil:
		s.Text = "restore the newest of those backups on " + s.Node + " as a NEW CLUSTER"
	default:
		s.Text = fmt.Sprintf("restore %s on %s as a NEW CLUSTER", b.path, s.Node)
		s.Details = []string{fmt.Sprintf("it is %v old, and from cluster %s", f.now.Sub(b.takenAt).Round(time.Minute), b.clusterID)}
	}
	s.Text += ", which starts paused"
	for _, m := range slices.Concat(f.survivors(), f.inMemory()) {
		s.Details = append(s.Details, f.describeData(m))
	}
	return s
}

// describeData gives the figures by which the survivor is chosen.
func (f *facts) describeData(m *machine) string {
	age := m.data.Age(f.now)
	switch {
	case m.data.inMemory:
		age = "running, only in memory"
	case m.running != nil:
		age = "running"
	}
	return fmt.Sprintf("%s: term %d, index %d, %s", m.id, m.data.Term, m.data.Index, age)
}

// passedOver returns the states that are newer than that of the node which the user has chosen.
func (f *facts) passedOver() (names []string) {
	if f.Recovery.Survivor == "" || f.source() != fromSurvivor {
		return nil
	}
	chosen := f.candidates()[0]
	names = chosen.disk().Newer(disksOf(f.survivors()))
	if f.memoryIsNewerThan(chosen.data) {
		names = append(names, "a node's memory")
	}
	return names
}

func (f *facts) recoveryCautions() []string {
	cautions := []string{"no lease can be renewed, and writes that the source lacks are lost"}
	last := f.candidates()[0].data.LastToken
	for _, m := range f.inMemory() {
		last = max(last, m.data.LastToken)
		if !f.source().isNewest() {
			cautions = append(cautions, "the memory of "+m.id+" may be newer than the source")
		}
	}
	if newer := f.passedOver(); newer != nil {
		cautions = append(cautions, recovery.PassesOver(f.Recovery.Survivor, newer))
	}
	if b := f.sourceBackup(); b != nil && f.source() != fromSurvivor {
		last = b.lastToken
	}
	staysSmall := f.source() == fromNothing && f.machines[0].wantSettings["HIGHWATER_TOKEN_FLOOR"] != ""
	if last < recovery.LargeToken && !staysSmall {
		cautions = append(cautions, "if tokens are small, they and the sequences without an explicit start get 15 digits, for good")
	}
	for _, id := range f.Recovery.Lost {
		cautions = append(cautions, "the machine of "+id+" must never boot with its data")
	}
	for _, old := range f.lineage.Abandoned {
		cautions = append(cautions, "the machine of "+old.Node+"="+old.Cluster+" must never boot with its data")
	}
	return cautions
}
