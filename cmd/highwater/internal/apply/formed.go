package apply

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/versioned"
)

// HasFormed reports whether a directory has a record which says that its cluster has existed.
func HasFormed(dir string) bool {
	content, _ := os.ReadFile(filepath.Join(dir, directoryRecordFile)) // only apply requires an intact record
	record, err := versioned.Decode[directoryRecord](content)
	return err == nil && record.Formed
}

func saysFormed(files setup.Files) bool { return setup.SaysFormed(files[settingsFile]) }

func withFormed(files setup.Files) setup.Files {
	files = maps.Clone(files)
	files[settingsFile] = setup.WithFormed(files[settingsFile])
	return files
}

// isMarkedFormed reports whether any node's settings, in the directory or on its machine, keep it from forming a cluster.
func (f *facts) isMarkedFormed() bool {
	return slices.ContainsFunc(f.machines, func(m *machine) bool { return saysFormed(m.want) || saysFormed(m.have) })
}

// hasHadLeader reports whether this run or an earlier one has seen a leader. Until then, the founders may still need
// to form the cluster.
func (r *Run) hasHadLeader() bool { return r.cluster.HasLeader() || r.dir.record.FeatureLevel > 0 }

// markDirectory sets HIGHWATER_FORMED in the directory, so that lost disks do not lead to a second cluster. lacksFormed
// finds the machines that need the setting too. The setting only records a fact, so no plan shows it, and a machine gets
// it even while its other new settings wait for a restart.
func (r *Run) markDirectory() error {
	changed, err := setup.MarkFormed(r.dir.path)
	r.dir.changed = r.dir.changed || changed
	return err
}

func (r *Run) lacksFormed(m *machine) bool {
	return r.hasHadLeader() && !m.isBlank() && !saysFormed(m.have)
}
