package apply

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/versioned"
)

// HasFormed reports whether an earlier run of apply has recorded in dir that the cluster has existed.
func HasFormed(dir string) bool {
	// Treat a missing or corrupt file as "not formed". highwater apply reports corruption when it loads the file.
	content, _ := os.ReadFile(filepath.Join(dir, directoryRecordFile))
	record, err := versioned.Decode[directoryRecord](content)
	return err == nil && record.Formed
}

func saysFormed(files setup.Files) bool { return setup.SaysFormed(files[settingsFile]) }

func withFormed(files setup.Files) setup.Files {
	files = maps.Clone(files)
	files[settingsFile] = setup.WithFormed(files[settingsFile])
	return files
}

// isMarkedFormed reports whether any node's settings have HIGHWATER_FORMED, which keeps the node from forming a
// cluster. It looks in the cluster's directory and on the machines.
func (f *facts) isMarkedFormed() bool {
	return slices.ContainsFunc(f.machines, func(m *machine) bool { return saysFormed(m.want) || saysFormed(m.have) })
}

// hasHadLeader reports whether this run or an earlier run has seen a leader. Until then, the first nodes may still need
// to form the cluster, and must not get HIGHWATER_FORMED.
func (r *Run) hasHadLeader() bool { return r.cluster.HasLeader() || r.dir.record.FeatureLevel > 0 }

// markDirectory sets HIGHWATER_FORMED in each node's settings in the cluster's directory. The setting keeps nodes that
// have lost their disks from forming a second cluster.
//
// A later step copies the setting to the machines that lack it; see lacksFormed. The setting needs no restart, so no
// plan lists that copy. The copy is made even while a machine's other new settings wait for a restart.
func (r *Run) markDirectory() error {
	changed, err := setup.MarkFormed(r.dir.path)
	r.dir.changed = r.dir.changed || changed
	return err
}

func (r *Run) lacksFormed(m *machine) bool {
	return r.hasHadLeader() && !m.isBlank() && !saysFormed(m.have)
}
