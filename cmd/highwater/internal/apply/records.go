package apply

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/textfile"
)

// Two records tell a change from an outdated directory, and from an edit on a machine. Neither holds a secret.
const (
	directoryRecordFile = "applied.json"
	machineRecordFile   = ".applied"
	recordVersion       = 1
)

// directoryRecord is kept in the cluster's directory.
type directoryRecord struct {
	Version int `json:"version"`
	// Revisions name the runs that have changed a machine from this directory. It lists each before any machine does.
	Revisions []string `json:"revisions"`
	// Formed means that the cluster has existed, so --new-cluster would form a second one.
	Formed bool `json:"formed"`
	// FeatureLevel is the last that the cluster has reported, for a run during which every node is stopped.
	FeatureLevel int `json:"feature_level"`
	// Hosts include those of removed nodes, so that an interrupted removal can be finished.
	Hosts map[string]string `json:"hosts"`
	// Adopted are the nodes' files before the first run. A machine without a record of its own should have these.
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

// checksums are the results of checksum that each file may have. It has two while it is being replaced.
type checksums map[string][]string

// accept reports whether a file may have a checksum. A file that is not listed must be missing.
func (c checksums) accept(name, sum string) bool {
	return slices.Contains(c[name], sum) || len(c[name]) == 0 && sum == missing
}

func (r directoryRecord) knows(m *machineRecord) bool {
	return m != nil && slices.Contains(r.Revisions, m.Revision)
}

type record interface {
	directoryRecord | machineRecord | lineage | kubernetesRecord
}

var errNewerRecord = errors.New("was written by a newer release of highwater")

func decodeRecord[R record](content []byte) (*R, error) {
	text, err := textfile.Decode(content) // Git may have converted the line endings
	if err != nil {
		return nil, err
	}
	var header struct {
		Version int `json:"version"`
	}
	switch err := json.Unmarshal(text, &header); {
	case err != nil:
		return nil, fmt.Errorf("is corrupt: %w", err)
	case header.Version > recordVersion:
		return nil, errNewerRecord
	case header.Version != recordVersion:
		return nil, fmt.Errorf("is corrupt: version must be %d", recordVersion)
	}
	decoded := new(R)
	if err := json.Unmarshal(text, decoded, json.RejectUnknownMembers(true)); err != nil {
		return nil, fmt.Errorf("is corrupt: %w", err)
	}
	return decoded, nil
}

func encodeRecord[R record](record R) []byte {
	var text bytes.Buffer
	if err := json.MarshalWrite(&text, record, json.Deterministic(true), jsontext.WithIndent("  "), jsontext.AllowInvalidUTF8(true)); err != nil {
		panic(err)
	}
	return append(text.Bytes(), '\n')
}
