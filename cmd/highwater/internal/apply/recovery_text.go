package apply

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
)

// siteWords are the parts of the shared messages that name a site's own remedies.
type siteWords struct {
	needsNone    string // for a cluster that works
	stopOther    string // for a split brain
	needsLevel   string // for a backup of a later feature level
	nameCluster  string // for a backup of an unknown cluster
	giveUpMemory string // for a node that has lost its files, and gives no backup
	stop         string // a format for the line of a plan
}

func (f *facts) words() siteWords { return cmp.Or(f.otherWords, machineWords) }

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
		if begins && f.rescueDir != "" && f.cluster.views[m.id].ClusterID != "" {
			line("back-up", m.id, "save a backup of %s in %s", m.id, f.rescueDir)
		}
	}
	for _, m := range slices.Concat(p.recovery.cleared, usable(f.leaving)) {
		if m.enabled || !m.isStopped() {
			line("stop", m.id, f.words().stop, m.id)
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
