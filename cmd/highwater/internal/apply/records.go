package apply

import (
	"slices"
)

// Two records tell a change from an outdated directory, and from an edit on a machine. Neither holds a secret.
const (
	directoryRecordFile = "applied.json"
	machineRecordFile   = ".applied"
)

// directoryRecord is kept in the cluster's directory.
type directoryRecord struct {
	Version int `json:"version"`
	// Revisions name the runs that have changed a machine from this directory. Each revision is listed here before any
	// machine's record has it.
	Revisions []string `json:"revisions"`
	// Formed means that the cluster has existed, so --new-cluster would form a second one.
	Formed bool `json:"formed"`
	// FeatureLevel is the last level that the cluster has reported, for a run during which every node is stopped.
	FeatureLevel int `json:"feature_level"`
	// Hosts has each node's host, by node ID. It includes removed nodes, so that an interrupted removal can be finished.
	Hosts map[string]string `json:"hosts"`
	// Adopted has the checksums of the nodes' files before the first run. A machine without a record of its own should have
	// those files.
	Adopted map[string]checksums `json:"adopted"`
}

// machineRecord is kept beside a node's settings.
type machineRecord struct {
	Version  int       `json:"version"`
	Revision string    `json:"revision"`
	Files    checksums `json:"files"`
	// Revoked are the API keys that some machine once had, as apiKeys identifies them.
	Revoked []string `json:"revoked"`
	// New means that the node has not served yet, so it has no data to lose and nobody has stopped it.
	New bool `json:"new"`
}

// checksums has the checksums that each file may have, by its name. A file has two while it is being replaced.
type checksums map[string][]string

// accept reports whether a file may have a checksum. A file that is not listed must be missing.
func (c checksums) accept(name, sum string) bool {
	return slices.Contains(c[name], sum) || len(c[name]) == 0 && sum == missing
}

func (r directoryRecord) knows(m *machineRecord) bool {
	return m != nil && slices.Contains(r.Revisions, m.Revision)
}
