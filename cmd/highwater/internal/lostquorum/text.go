package lostquorum

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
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

// State says in a few words what a recovery has found in a node.
func (n *Node) State() string {
	switch {
	case n.Data.InMemory:
		return "data only in memory"
	case n.Data.Problem != "":
		return "unreadable data"
	case n.HasData:
		return "data"
	}
	return "empty"
}

// Lines describes a plan in the order of its steps. stop and start are the lines about stopping and starting the nodes,
// which differ between machines and Kubernetes.
func (f *Facts) Lines(p *Plan, stop, start []Step) (lines []Step) {
	line := func(action, id, format string, args ...any) {
		lines = append(lines, Step{Action: action, Node: id, Text: fmt.Sprintf(format, args...)})
	}
	for _, id := range p.Cleared {
		if p.Begins() && f.RescueDir != "" && f.Cluster.Views[id].ClusterID != "" {
			line("back-up", id, "save a backup of %s in %s", id, f.RescueDir)
		}
	}
	lines = append(lines, stop...)
	if p.Begins() {
		lines = append(lines, f.sourceLine())
	}
	var kept []string
	if p.Source == FromSurvivor {
		kept = IDsOf(f.Candidates())
	}
	for _, id := range p.Cleared {
		if aside := path.Join(f.Node(id).DataDir, "lost+found"); len(kept) > 1 && slices.Contains(kept, id) {
			line("set-aside", id, "move the data of %s into %s, unless it is the survivor", id, aside)
		} else if f.Node(id).HasData && !slices.Contains(kept, id) {
			line("set-aside", id, "move the data of %s into %s", id, aside)
		}
	}
	if p.Begins() || f.Lineage.Recovery.Phase != Finished {
		line("finish", "", "finish the recovery, and resume the new cluster")
	}
	lines = append(lines, start...)
	if p.Begins() {
		for _, text := range f.cautions() {
			line("caution", "", "caution: %s", text)
		}
	}
	return lines
}

func (f *Facts) sourceLine() Step {
	s := Step{Action: "recover"}
	ids := slices.Sorted(slices.Values(IDsOf(f.Candidates())))
	if len(ids) == 1 && f.Source() != FromNothing {
		s.Node = ids[0]
	}
	switch b := f.SourceBackup(); {
	case f.Source() == FromNothing:
		s.Text = "form a NEW CLUSTER, which knows no token and no sequence"
	case f.Source() == FromSurvivor && len(ids) == 1:
		s.Text = "recover " + s.Node + " as a NEW CLUSTER"
	case f.Source() == FromSurvivor:
		s.Text = "recover whichever of " + strings.Join(ids, ", ") + " has the newest log as a NEW CLUSTER"
	case b == nil:
		s.Text = "restore the newest of those backups on " + s.Node + " as a NEW CLUSTER"
	default:
		s.Text = fmt.Sprintf("restore %s on %s as a NEW CLUSTER", b.path, s.Node)
		s.Details = []string{fmt.Sprintf("it is %v old, and from cluster %s", f.Now.Sub(b.TakenAt).Round(time.Minute), b.ClusterID)}
	}
	s.Text += ", which starts paused"
	for _, n := range slices.Concat(f.survivors(), f.InMemory()) {
		s.Details = append(s.Details, f.describeData(n))
	}
	return s
}

// describeData formats a node's term, log index and the age of its data. These show which node has the newest state to
// recover from.
func (f *Facts) describeData(n *Node) string {
	age := n.Data.Age(f.Now)
	switch {
	case n.Data.InMemory:
		age = "running, only in memory"
	case n.Runs:
		age = "running"
	}
	return fmt.Sprintf("%s: term %d, index %d, %s", n.ID, n.Data.Term, n.Data.Index, age)
}

// newerSources names the disks, and any node's memory, that have a newer state than the node that the user has chosen
// to recover from.
func (f *Facts) newerSources() (names []string) {
	if f.Survivor == "" || f.Source() != FromSurvivor {
		return nil
	}
	chosen := f.Candidates()[0]
	names = chosen.disk().Newer(disksOf(f.survivors()))
	if f.memoryIsNewerThan(chosen.Data) {
		names = append(names, "a node's memory")
	}
	return names
}

func (f *Facts) cautions() []string {
	cautions := []string{"no lease can be renewed, and writes that the source lacks are lost"}
	last := f.Candidates()[0].Data.LastToken
	for _, n := range f.InMemory() {
		last = max(last, n.Data.LastToken)
		if !f.Source().isNewest() {
			cautions = append(cautions, "the memory of "+n.ID+" may be newer than the source")
		}
	}
	if newer := f.newerSources(); newer != nil {
		cautions = append(cautions, recovery.PassesOver(f.Survivor, newer))
	}
	if b := f.SourceBackup(); b != nil && f.Source() != FromSurvivor {
		last = b.LastToken
	}
	staysSmall := f.Source() == FromNothing && f.Founders != nil && f.Founders.HaveTokenFloor
	if last < recovery.LargeToken && !staysSmall {
		cautions = append(cautions, "if tokens are small, they and the sequences without an explicit start permanently get 15 digits")
	}
	return cautions
}
