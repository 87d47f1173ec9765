package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// A backup is a header followed by a snapshot, which ends with its record count and checksum. The header is:
//
//	'H' 'W' 'B' 'K' version   length (uint32, big endian)   JSON   xxhash64 of all that (big endian)

const (
	backupMagic   = "HWBK"
	backupVersion = 1
	maxBackupHead = 64 << 10
)

// BackupHeader describes where and when a backup was taken.
type BackupHeader struct {
	ClusterID string      `json:"cluster_id"`
	Node      string      `json:"node"`
	TakenAt   time.Time   `json:"taken_at"` // the node's wall clock
	Stale     bool        `json:"stale"`    // taken without checking that the node was current
	Index     uint64      `json:"index"`
	Floor     lease.Token `json:"floor"`
	LastToken lease.Token `json:"last_token"`
	Version   string      `json:"version"` // the release of Highwater that wrote the backup
}

// BackupContents summarizes the state in a backup.
type BackupContents struct {
	Leases, Sessions, Waiters, Sequences, Ended int
	FeatureLevel                                int // the feature level that a cluster needs to restore the backup
	// Frozen lists the sequences with an explicit start, which a restore freezes.
	Frozen []lease.Sequence
	// Records and Sum (xxhash64) are from the file's trailer.
	Records, Sum uint64

	found fsm.Contents
}

// Backup writes the state to w without pausing the node. Unless stale is set, the backup has everything that
// was acknowledged before the call.
func (n *Node) Backup(ctx context.Context, w io.Writer, stale bool) error {
	if _, err := n.staleAge(); err != nil {
		return err
	}
	if !stale {
		if err := n.catchUp(ctx); err != nil {
			return err
		}
	}
	frozen, err := n.machine.Freeze()
	if err != nil {
		return err
	}
	index, floor, last := frozen.Figures()
	head, err := json.Marshal(BackupHeader{
		ClusterID: n.store.Identity().ClusterID, Node: n.cfg.NodeID, TakenAt: n.cfg.Now().UTC(), Stale: stale,
		Index: index, Floor: floor, LastToken: last, Version: n.cfg.Version,
	})
	if err != nil {
		return err
	}
	b := append([]byte(backupMagic), backupVersion)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(head))), head...)
	if _, err := w.Write(binary.BigEndian.AppendUint64(b, xxhash.Sum64(b))); err != nil {
		return err
	}
	if _, err := frozen.Backup().WriteTo(w); err != nil {
		return err
	}
	n.metrics.lastBackup.Set(float64(n.cfg.Now().Unix()))
	return nil
}

// ReadBackupHeader reads the header and leaves r at the snapshot.
func ReadBackupHeader(r io.Reader) (BackupHeader, error) {
	var h BackupHeader
	begin := make([]byte, len(backupMagic)+5)
	if _, err := io.ReadFull(r, begin); err != nil {
		return h, fmt.Errorf("cannot read the header: %w", err)
	}
	if string(begin[:4]) != backupMagic {
		return h, errors.New("unrecognized file format")
	}
	if begin[4] != backupVersion {
		return h, fmt.Errorf("backup version %d is %w", begin[4], fsm.ErrUnknown)
	}
	size := binary.BigEndian.Uint32(begin[5:])
	if size > maxBackupHead {
		return h, errors.New("corrupt header")
	}
	rest := make([]byte, size+8)
	if _, err := io.ReadFull(r, rest); err != nil {
		return h, fmt.Errorf("truncated header: %w", io.ErrUnexpectedEOF)
	}
	if xxhash.Sum64(append(begin, rest[:size]...)) != binary.BigEndian.Uint64(rest[size:]) {
		return h, errors.New("corrupt header")
	}
	return h, json.Unmarshal(rest[:size], &h)
}

// InspectBackup reads and verifies a whole backup. Its error is worded to follow the file's name.
func InspectBackup(r io.Reader) (_ BackupHeader, _ BackupContents, err error) {
	defer func() {
		switch {
		case errors.Is(err, fsm.ErrUnknown):
			err = fmt.Errorf("requires a newer version of highwater: %w", err)
		case err != nil:
			err = fmt.Errorf("is not a valid backup: %w", err)
		}
	}()
	buffered := bufio.NewReaderSize(r, 64<<10)
	h, err := ReadBackupHeader(buffered)
	if err != nil {
		return h, BackupContents{}, err
	}
	c, err := fsm.ScanSnapshot(buffered, func([]byte) error { return nil })
	if err == nil && (c.Index != h.Index || c.LastToken != h.LastToken) {
		err = errors.New("the header does not match the contents")
	}
	return h, BackupContents{
		Leases: c.Leases, Sessions: c.Sessions, Waiters: c.Waiters, Sequences: c.Sequences, Ended: c.Ended,
		FeatureLevel: c.Level, Frozen: c.Started, Records: c.Records, Sum: c.Sum, found: c,
	}, err
}
