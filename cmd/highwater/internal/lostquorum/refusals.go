package lostquorum

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
)

// maxClockSkew is the largest difference between clocks that the nodes accept when they set an automatic floor.
const maxClockSkew = time.Minute

// WhyNotDown returns a refusal for each sign that the cluster may still work. A recovery must not stop a working
// cluster.
func (f *Facts) WhyNotDown() (all []string) {
	made := f.NewCluster()
	if id := f.WorkingNode(); id != "" && made.Exists() {
		return []string{id + " has a leader in another cluster than the recovered one: see Split brain in docs/incidents.md. " +
			"To keep the recovered one, " + f.Words.StopOther}
	} else if id != "" {
		return []string{id + " has a leader, so the cluster needs no recovery: " + f.Words.NeedsNone}
	}
	for _, n := range usable(slices.Concat(f.Nodes, f.Leaving)) {
		isReplaced := made.HasLeader() && !made.IsMember(n.ID)
		switch _, responds := f.Cluster.Views[n.ID]; {
		case !n.Runs || responds || isReplaced:
		case n.HasData:
			all = append(all, fmt.Sprintf("%s runs, and may have a leader, but %s. Correct that, or stop %[1]s by hand",
				n.ID, f.Cluster.WhyNotServing(n.ID)))
		case n.HoldsLog:
			all = append(all, fmt.Sprintf("%s runs although its files have disappeared, and may have the only copy of the data, but %s. "+
				"Correct that. To give up its data, stop %[1]s by hand", n.ID, f.Cluster.WhyNotServing(n.ID)))
		}
	}
	return all
}

// whyNotFromSource returns the refusals about the source of the recovered state, such as a surviving node or a backup.
// For example, no source is obvious, or the chosen source would discard data that nodes still have.
func (f *Facts) whyNotFromSource() (all []string) {
	survivors := slices.DeleteFunc(f.survivors(), f.IsRewritten)
	if f.Survivor == "" {
		all = recovery.WhyNoSurvivorIsObvious(disksOf(survivors))
	}
	switch source := f.Source(); {
	case source == "":
		return append(all, recovery.NoSource(disksOf(f.Nodes)))
	case source == FromSurvivor:
		if n := f.Candidates()[0]; !slices.Contains(f.survivors(), n) {
			all = append(all, recovery.NoSurvivor(n.disk()))
		}
	case source != FromMemory && !f.DiscardData:
		// When this run continues an interrupted recovery, unreadable data does not require --discard-data. It may be
		// only the partial files that the interrupted run has left.
		resumes := f.Lineage.Recovery.IsPending() && f.Lineage.Recovery.Source == source
		hasData := func(n *Node) bool {
			return slices.Contains(f.survivors(), n) || n.Data.InMemory || n.Data.Problem != "" && !resumes
		}
		holders := IDsOf(f.Where(hasData))
		if holders == nil && f.Rescued != nil && !resumes {
			holders = []string{f.RescueDir}
		}
		for _, holder := range holders {
			all = append(all, recovery.MayBeNewer(holder))
		}
	}
	return all
}

// whyNotBegin returns the refusals about clocks and the backup: the clocks disagree, or the backup needs a newer
// release or is from an unknown cluster.
func (f *Facts) whyNotBegin() (all []string) {
	skews := []time.Duration{0}
	for _, n := range usable(f.Nodes) {
		skews = append(skews, n.Skew)
	}
	if spread := slices.Max(skews) - slices.Min(skews); spread > maxClockSkew && f.TokenFloor == 0 {
		all = append(all, fmt.Sprintf("the clocks of the machines and yours differ by %v, and new tokens are derived from them: "+
			"correct them, or see Choose a token floor in docs/operate/backups.md, and add --token-floor", spread.Round(time.Second)))
	}
	if f.Source() != FromBackup {
		return all
	}
	if f.Backup.Level > usable(f.Nodes)[0].Level {
		all = append(all, fmt.Sprintf("--from-backup: it needs feature level %d, %s", f.Backup.Level, f.Words.NeedsLevel))
	}
	if known := f.oldClusters(); known != nil && !slices.Contains(slices.Concat(known, f.NamedClusters), f.Backup.ClusterID) {
		all = append(all, fmt.Sprintf("--from-backup: it is from another cluster, %s. %s", f.Backup.ClusterID, f.Words.NameCluster))
	}
	return all
}

// oldClusters returns the IDs that the cluster is known to have had.
func (f *Facts) oldClusters() []string {
	known := Lineage{Clusters: slices.Clone(f.Lineage.Clusters)}
	for _, n := range f.Where(func(n *Node) bool { return !f.IsRewritten(n) }) {
		known.AddCluster(n.Data.FoundCluster)
	}
	if len(known.Clusters) == 0 {
		return nil
	}
	return known.Clusters
}

// whyNotContinue returns the refusals for a recovery command that is run again after the cluster has been recovered.
// The command may name another backup or surviving node than the recovery has used. Or it may add flags, such as
// --guard, after the cluster has been resumed. Continuing would silently ignore those flags.
func (f *Facts) whyNotContinue() (all []string) {
	record := f.Lineage.Recovery
	if f.Backup != nil && f.Backup.Checksum() != record.Backup || f.WithoutBackup && record.Source != FromNothing ||
		f.Survivor != "" && f.Survivor != record.Survivor {
		all = append(all, "the cluster has been recovered from another source already: "+
			"to continue with it, omit --survivor, --from-backup and --without-backup")
	}
	if missing := f.missingFlags(); missing != nil && (record.Phase == Finished || f.NewCluster().Grants()) {
		all = append(all, tooLateFor(missing))
	}
	return all
}

// flags returns the request's --guard, --sequence and --token-floor flags, as text. They say where tokens and sequences
// continue.
func (f *Facts) flags() (flags []string) {
	for _, g := range f.GuardMarks {
		flags = append(flags, "--guard "+g.Target)
	}
	for _, s := range f.Starts {
		flags = append(flags, flagOf(s))
	}
	if f.TokenFloor != 0 {
		flags = append(flags, fmt.Sprint("--token-floor ", f.TokenFloor))
	}
	return flags
}

func flagOf(s recovery.Start) string { return fmt.Sprintf("--sequence %s=%d", s.Name, s.Value) }

// missingFlags returns the request's flags that the latest recovery has not carried out.
func (f *Facts) missingFlags() (missing []string) {
	for _, flag := range f.flags() {
		if !slices.Contains(f.Lineage.Recovery.Flags, flag) {
			missing = append(missing, flag)
		}
	}
	return missing
}

func tooLateFor(flags []string) string {
	return "the recovered cluster has been resumed, so it is too late for " + strings.Join(flags, ", ") + ". " +
		"Omit those flags, and restart a frozen sequence with highwater sequence start. If the recovery has missed a guard, " +
		"or a sequence that is not frozen, pause the nodes at once, and see Finish a recovery in docs/operate/recovery.md"
}
