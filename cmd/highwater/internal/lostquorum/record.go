package lostquorum

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
)

// Phase is how far a recovery may have got. Each phase includes the earlier phases.
type Phase int

const (
	// None means that there has been no recovery.
	None Phase = iota
	// Stopping means that nodes may be stopped, but that their files are unchanged.
	Stopping
	// Rewriting means that highwater recover may have rewritten one node's data, and that other nodes' data may have
	// been moved aside. Every step can still be repeated.
	Rewriting
	// Started means that the new cluster may have run, so its data must not be recovered or set aside again.
	Started
	// Confirmed means that the floor and the sequences' start values in Record.Flags have been applied, so the new cluster
	// may be resumed.
	Confirmed
	// Finished means that every node has served in the new cluster.
	Finished
)

// Record describes the latest recovery.
type Record struct {
	ID     string
	Phase  Phase
	Source Source
	// Backup is the SHA-256 of the file that was restored.
	Backup string
	// Survivor is the ID of the node on which highwater recover writes the new cluster's initial data. It is empty if
	// empty nodes form the cluster.
	Survivor string
	// NewCluster is the new cluster's ID. If empty nodes form the cluster, it is empty until they have done so.
	NewCluster string
	// Flags has the --guard, --sequence and --token-floor flags that the recovery has applied to the new cluster. It
	// also has an entry "given NAME=START" for each start value that the user gave for a sequence.
	Flags []string
}

// IsPending reports whether a recovery has begun, and is unfinished.
func (r Record) IsPending() bool { return r.Phase != None && r.Phase != Finished }

// IsRepeatable reports whether a recovery has begun, but has not started its new cluster, so that its steps can safely
// be taken again.
func (r Record) IsRepeatable() bool { return r.Phase == Stopping || r.Phase == Rewriting }

// IsHarmless reports whether the recovery has left every node's data as it was. That is never so for the source FromMemory,
// because stopping the node loses its state.
func (r Record) IsHarmless() bool { return r.Phase < Rewriting && r.Source != FromMemory }

// storedRecord is the JSON form of a Record. It represents Record.Phase by several booleans.
type storedRecord struct {
	ID         string   `json:"id"`
	Source     Source   `json:"source"`
	Backup     string   `json:"backup,omitempty"`
	Survivor   string   `json:"survivor,omitempty"`
	SetsAside  bool     `json:"sets_aside,omitzero"`
	Started    bool     `json:"started"`
	NewCluster string   `json:"new_cluster,omitempty"`
	Confirmed  bool     `json:"confirmed"`
	Flags      []string `json:"flags,omitempty"`
	Finished   bool     `json:"finished"`
}

// MarshalJSONTo implements [json.MarshalerTo].
func (r Record) MarshalJSONTo(out *jsontext.Encoder) error {
	return json.MarshalEncode(out, storedRecord{
		ID: r.ID, Source: r.Source, Backup: r.Backup, Survivor: r.Survivor, NewCluster: r.NewCluster, Flags: r.Flags,
		SetsAside: r.Phase == Rewriting && r.Source == FromNothing,
		Started:   r.Phase >= Started, Confirmed: r.Phase >= Confirmed, Finished: r.Phase == Finished,
	})
}

// UnmarshalJSONFrom implements [json.UnmarshalerFrom].
func (r *Record) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	var s storedRecord
	if err := json.UnmarshalDecode(in, &s); err != nil {
		return err
	}
	*r = Record{ID: s.ID, Source: s.Source, Backup: s.Backup, Survivor: s.Survivor, NewCluster: s.NewCluster, Flags: s.Flags}
	switch {
	case s.Finished:
		r.Phase = Finished
	case s.Confirmed:
		r.Phase = Confirmed
	case s.Started:
		r.Phase = Started
	case s.Survivor != "" || s.SetsAside:
		r.Phase = Rewriting
	case s.ID != "":
		r.Phase = Stopping
	}
	return nil
}

// Source is where a recovered cluster gets its state.
type Source string

// These are the sources of a recovered cluster's state.
const (
	FromSurvivor Source = "survivor"
	FromBackup   Source = "backup"
	// FromMemory is a backup that the recovery takes itself, from a node whose files have disappeared.
	FromMemory  Source = "memory"
	FromNothing Source = "none"
)

// isNewest reports whether s is FromSurvivor or FromMemory. A recovery uses whichever of the two has the newer state,
// so it may switch between them once the nodes are stopped and their logs are known.
func (s Source) isNewest() bool { return s == FromSurvivor || s == FromMemory }
