package apply

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
)

// maxClockSkew is the most that nodes accept for an automatic floor.
const maxClockSkew = time.Minute

// whyNotDown returns why a cluster may work, which a recovery would stop.
func (f *facts) whyNotDown() (all []string) {
	made := f.newCluster()
	if id := f.workingNode(); id != "" && made.exists() {
		return []string{id + " has a leader in another cluster than the recovered one: see Split brain in docs/incidents.md. " +
			"To keep the recovered one, " + f.words().stopOther}
	} else if id != "" {
		return []string{id + " has a leader, so the cluster needs no recovery: " + f.words().needsNone}
	}
	for _, m := range usable(slices.Concat(f.machines, f.leaving)) {
		isReplaced := made.hasLeader() && !made.isMember(m.id)
		switch _, responds := f.cluster.views[m.id]; {
		case m.running == nil || responds || isReplaced:
		case m.hasData:
			all = append(all, fmt.Sprintf("%s runs, and may have a leader, but %s. Correct that, or stop %[1]s by hand",
				m.id, f.cluster.whyNotServing(m.id)))
		case m.holdsLog:
			all = append(all, fmt.Sprintf("%s runs although its files have disappeared, and may have the only copy of the data, but %s. "+
				"Correct that. To give up its data, stop %[1]s by hand", m.id, f.cluster.whyNotServing(m.id)))
		}
	}
	return all
}

// whyNotFromSource returns why the request does not fit the data that the nodes have.
func (f *facts) whyNotFromSource() (all []string) {
	survivors := slices.DeleteFunc(f.survivors(), f.isRewritten)
	if f.Recovery.Survivor == "" {
		all = recovery.WhyNoSurvivorIsObvious(disksOf(survivors))
	}
	switch source := f.source(); {
	case source == "":
		return append(all, recovery.NoSource(disksOf(f.machines)))
	case source == fromSurvivor:
		if m := f.candidates()[0]; !slices.Contains(f.survivors(), m) {
			all = append(all, recovery.NoSurvivor(m.disk()))
		}
	case source != fromMemory && !f.Recovery.DiscardData:
		// An interrupted run may have left part of a node's files.
		resumes := f.lineage.Recovery.isPending() && f.lineage.Recovery.Source == source
		hasData := func(m *machine) bool {
			return slices.Contains(f.survivors(), m) || m.data.inMemory || m.data.problem != "" && !resumes
		}
		holders := idsOf(f.where(hasData))
		if holders == nil && f.rescued != nil && !resumes {
			holders = []string{f.rescueDir}
		}
		for _, holder := range holders {
			all = append(all, recovery.MayBeNewer(holder))
		}
	}
	return all
}

// whyNotBegin returns what else keeps a recovery from making a new cluster.
func (f *facts) whyNotBegin() (all []string) {
	skews := []time.Duration{0}
	for _, m := range usable(f.machines) {
		skews = append(skews, m.skew)
	}
	if spread := slices.Max(skews) - slices.Min(skews); spread > maxClockSkew && f.Recovery.TokenFloor == 0 {
		all = append(all, fmt.Sprintf("the clocks of the machines and yours differ by %v, and new tokens are derived from them: "+
			"correct them, or see Choose a token floor in docs/operate/backups.md, and add --token-floor", spread.Round(time.Second)))
	}
	if f.source() != fromBackup {
		return all
	}
	if f.backup.level > usable(f.machines)[0].check.level {
		all = append(all, fmt.Sprintf("--from-backup: it needs feature level %d, %s", f.backup.level, f.words().needsLevel))
	}
	if known := f.oldClusters(); known != nil && !slices.Contains(slices.Concat(known, f.namedClusters), f.backup.clusterID) {
		all = append(all, fmt.Sprintf("--from-backup: it is from another cluster, %s. %s", f.backup.clusterID, f.words().nameCluster))
	}
	return all
}

// oldClusters returns the IDs that the cluster is known to have had.
func (f *facts) oldClusters() []string {
	known := lineage{Clusters: slices.Clone(f.lineage.Clusters)}
	for _, m := range f.where(func(m *machine) bool { return !f.isRewritten(m) }) {
		known.addCluster(m.data.FoundCluster)
	}
	if len(known.Clusters) == 0 {
		return nil
	}
	return known.Clusters
}

// whyNotContinue keeps a repeated command from skipping a part of its request silently.
func (f *facts) whyNotContinue() (all []string) {
	record := f.lineage.Recovery
	if f.backup != nil && sha256Of(f.backup.content) != record.Backup || f.Recovery.WithoutBackup && record.Source != fromNothing ||
		f.Recovery.Survivor != "" && f.Recovery.Survivor != record.Survivor {
		all = append(all, "the cluster has been recovered from another source already: "+
			"to continue with it, omit --survivor, --from-backup and --without-backup")
	}
	if missing := f.missingFlags(); missing != nil && (record.Finished || f.newCluster().grants()) {
		all = append(all, tooLateFor(missing))
	}
	return all
}

// missingFlags returns those of the request that the latest recovery has not carried out.
func (f *facts) missingFlags() (missing []string) {
	for _, flag := range f.flags() {
		if !slices.Contains(f.lineage.Recovery.Flags, flag) {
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
