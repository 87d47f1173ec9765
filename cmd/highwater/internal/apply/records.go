package apply

import (
	"slices"
)

// apply remembers its runs in two files: directoryRecordFile in the cluster's directory, and machineRecordFile on each
// machine. By comparing them, a run detects an outdated copy of the directory, or an edit on a machine. Neither file
// holds a secret.
const (
	directoryRecordFile = "applied.json"
	machineRecordFile   = ".applied"
)

// directoryRecord is what apply remembers about its earlier runs. It is kept in the operator's directory of the nodes'
// settings (--dir).
type directoryRecord struct {
	Version int `json:"version"`
	// Revisions are the IDs of the runs that have changed a machine from this directory. An ID is saved here before it
	// is written to any machine, so a machine with an unlisted ID shows that this directory is outdated.
	Revisions []string `json:"revisions"`
	// Formed means that the cluster has existed, so --new-cluster would form a second one.
	Formed bool `json:"formed"`
	// FeatureLevel is the last level that the cluster has reported, for a run during which every node is stopped.
	FeatureLevel int `json:"feature_level"`
	// Hosts has each node's host, by node ID. It includes removed nodes, so that an interrupted removal can be finished.
	Hosts map[string]string `json:"hosts"`
	// Adopted has the checksums that the nodes' files had before the first run of apply, by node ID. A machine to which
	// apply has never written is expected to have those files.
	Adopted map[string]checksums `json:"adopted"`
}

// machineRecord is what apply remembers about one machine. It is stored on that machine, next to the node's settings.
type machineRecord struct {
	Version  int       `json:"version"`
	Revision string    `json:"revision"`
	Files    checksums `json:"files"`
	// Revoked are the API keys that some machine once had, and that the auth file no longer lists. Each is stored as
	// the identifier that the function apiKeys gives it.
	Revoked []string `json:"revoked"`
	// New means that the node has never served. Its lack of data is then no loss, and if it does not run, that is not
	// because someone has stopped it on purpose.
	New bool `json:"new"`
}

// checksums maps a file's name to the checksums that the file is expected to have. A file has two while it is being
// replaced.
type checksums map[string][]string

// accept reports whether sum is an expected checksum of the named file. A file that is not listed must be missing.
func (c checksums) accept(name, sum string) bool {
	return slices.Contains(c[name], sum) || len(c[name]) == 0 && sum == missing
}

func (r directoryRecord) knows(m *machineRecord) bool {
	return m != nil && slices.Contains(r.Revisions, m.Revision)
}
