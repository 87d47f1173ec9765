package fsm

import (
	"bufio"
	"encoding/binary"
	"io"

	"github.com/cespare/xxhash/v2"
	"github.com/tidwall/btree"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// A snapshot is a header, then records, each with its kind and length, in the order
// of the kinds: the figures, sessions by id, leases by token, lock delays by
// resource, waiters by arrival, sequences by name, keys by owner and text, ended
// leases in the order in which they ended, events by their place, and the end, which
// counts the records before it. An xxhash64 over all of that, 8 bytes
// little-endian, comes last. The same state gives the same bytes.
//
// The version in the header is snapshotVersion at feature level 1, and one more at each
// further level.
const (
	snapshotMagic   = "HWFS"
	snapshotVersion = 2 // version 1: first.go

	// Kinds of records, in their order. Numbers are never reused.
	recordScalars  = 1   // index, digest, now, floor set, floor, counter, grants from, rate from, generation, arrivals, endings, dropped, stalled
	recordSession  = 2   // id, ttl, deadline, holder, owner
	recordLease    = 3   // claim, token, deadline, granted, queued, waited
	recordDelay    = 4   // resource, until, token
	recordWaiter   = 5   // claim, arrival, since, deadline
	recordSequence = 6   // last, told, issued, frozen, name
	recordKey      = 7   // owner, text, payload, expires, arrival, token, result
	recordEnded    = 8   // order, token, resources, holder, owner, request, granted, at, reason, superseded, by, note
	recordEvent    = 9   // index, n, type, resource, token, holder, at, reason, superseded
	recordStaged   = 10  // restore, until, chunks
	recordEnd      = 255 // count

	// Since LevelTenants: snapshot_tenants.go.
	recordBudget      = 11 // bytes
	recordWaiterQuota = 12 // arrival, leases
	recordCreator     = 13 // sequence, owner
	recordTombstone   = 14 // hash, last, told, frozen

	// Since levelPools: snapshot_pools.go.
	recordWaiterOptions = 15 // arrival, limit, minimum hold
	recordMinHold       = 16 // token, until, owner, resources

	// Since LevelRollback: op_rollback.go.
	recordUnprotected = 17 // reason

	// recordHead is the length of what every record begins with: its kind, 1
	// byte, and the length of the rest, 4 bytes, little-endian.
	recordHead = 5
	// maxRecord is above the length of the rest of every record, in bytes.
	maxRecord = 4 << 20 // that of a key with the results of a batch; a chunk of a restore has one record more than Chunk
)

// Snapshot is a frozen copy of a State. The cost of taking it does not depend on
// the number of leases. It can be written from another goroutine while entries are applied.
type Snapshot struct {
	scalars
	sessions  *btree.Map[string, *session]
	leases    packed.MapView
	delays    *btree.Map[string, lockDelay]
	waiters   *btree.Map[uint64, *waiter]
	sequences *btree.Map[string, sequence]
	keys      packed.MapView
	history   *historyView // pointers keep Snapshot comparable
	events    *packed.QueueView
	staged    *stagedRestore

	creators   *btree.Map[string, string]
	tombstones *btree.Map[uint64, sequence]
	minHolds   *btree.Map[lease.Token, *minHold]
}

// Snapshot freezes the present state. The trees share their nodes with the
// copies, and whichever changes a node first takes its own.
func (s *State) Snapshot() *Snapshot {
	return &Snapshot{
		scalars:    s.scalars,
		sessions:   s.sessions.Copy(),
		leases:     s.leases.byToken.Freeze(),
		delays:     s.delays.Copy(),
		waiters:    s.waiters.Copy(),
		sequences:  s.sequences.Copy(),
		keys:       s.keys.byName.Freeze(),
		history:    new(s.history.freeze()),
		events:     new(s.events.records.Freeze()),
		staged:     s.staged,
		creators:   s.creators.Copy(),
		tombstones: s.tombstones.Copy(),
		minHolds:   s.minHolds.Copy(),
	}
}

// Figures are the last entry, the token floor and the last token of the snapshot.
func (s *Snapshot) Figures() (index uint64, floor, last lease.Token) {
	return s.index, s.floor, s.counter
}

// Backup returns the snapshot in the format of a backup, which has nothing from a feature level above LevelTenants.
// A restore needs none of that, and v0.2.0 must still be able to verify the backups that it saves.
func (s *Snapshot) Backup() *Snapshot {
	backup := *s
	backup.level = min(s.level, LevelTenants)
	return &backup
}

// WriteTo encodes the snapshot: versioned, with a record count and a checksum
// at its end. It streams, and returns how many bytes w took and w's first error.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	out := &snapshotWriter{w: w}
	out.sum.Reset()
	buf := bufio.NewWriterSize(out, 64<<10) // keeps the first error
	buf.WriteString(snapshotMagic)
	buf.WriteByte(snapshotVersion + byte(s.level-1))

	var count uint64
	var head [recordHead]byte
	write := func(kind byte, body []byte) bool {
		head[0] = kind
		binary.LittleEndian.PutUint32(head[1:], uint32(len(body)))
		buf.Write(head[:])
		_, err := buf.Write(body)
		count++
		return err == nil
	}
	write(recordScalars, s.appendScalars(nil))
	s.liveRecords(write)
	s.pastRecords(write)
	s.stagedRecords(write)
	s.tenantRecords(write)
	s.poolRecords(write)
	s.rollbackRecords(write)
	write(recordEnd, binary.AppendUvarint(nil, count))
	if err := buf.Flush(); err != nil {
		return out.n, err
	}
	_, err := out.Write(binary.LittleEndian.AppendUint64(nil, out.sum.Sum64()))
	return out.n, err
}

func (s *Snapshot) appendScalars(b []byte) []byte {
	b = binary.AppendUvarint(b, s.index)
	b = binary.LittleEndian.AppendUint64(b, s.digest)
	b = binary.AppendVarint(b, s.now)
	b = appendBool(b, s.floorSet)
	b = binary.AppendVarint(b, int64(s.floor))
	b = binary.AppendVarint(b, int64(s.counter))
	b = binary.AppendVarint(b, s.grantsFrom)
	b = binary.AppendVarint(b, int64(s.rateFrom))
	b = append(b, s.generation[:]...)
	b = binary.AppendUvarint(b, s.arrivals)
	b = binary.AppendUvarint(b, s.endings)
	b = binary.AppendUvarint(b, s.dropped.Index)
	b = binary.AppendUvarint(b, uint64(s.dropped.N))
	return appendBool(b, s.stalled)
}

// liveRecords yields the sessions, leases, lock delays, waiters and sequences.
func (s *Snapshot) liveRecords(yield func(kind byte, body []byte) bool) {
	var b []byte
	for _, sess := range s.sessions.Scan {
		b = append(b[:0], sess.id[:]...)
		b = binary.AppendVarint(b, sess.ttl)
		b = binary.AppendVarint(b, sess.deadline)
		b = appendText(b, sess.holder)
		b = appendText(b, sess.owner)
		if !yield(recordSession, b) {
			return
		}
	}
	for h := range leasesIn(s.leases) {
		b = appendAcquisition(b[:0], h.acquisition)
		b = binary.AppendVarint(b, int64(h.token))
		b = binary.AppendVarint(b, h.deadline)
		b = binary.AppendVarint(b, h.granted)
		b = appendBool(b, h.queued)
		b = binary.AppendVarint(b, h.waited)
		if !yield(recordLease, b) {
			return
		}
	}
	for name, d := range s.delays.Scan {
		b = appendText(b[:0], name)
		b = binary.AppendVarint(b, d.until)
		b = binary.AppendVarint(b, int64(d.token))
		if !yield(recordDelay, b) {
			return
		}
	}
	for _, w := range s.waiters.Scan {
		b = appendAcquisition(b[:0], w.acquisition)
		b = binary.AppendUvarint(b, w.arrival)
		b = binary.AppendVarint(b, w.since)
		b = binary.AppendVarint(b, w.deadline)
		if !yield(recordWaiter, b) {
			return
		}
	}
	for name, q := range s.sequences.Scan {
		b = binary.AppendVarint(b[:0], int64(q.last))
		b = appendBool(appendBool(appendBool(b, q.explicitStart), q.issued), q.frozen)
		b = appendText(b, name)
		if !yield(recordSequence, b) {
			return
		}
	}
}

// pastRecords yields the idempotency keys, the history and the events.
func (s *Snapshot) pastRecords(yield func(kind byte, body []byte) bool) {
	var b []byte
	for k := range keysIn(s.keys) {
		b = appendText(appendText(b[:0], k.owner), k.text)
		b = append(b, k.payload[:]...)
		b = binary.AppendVarint(b, k.expires)
		b = binary.AppendUvarint(b, k.arrival)
		b = binary.AppendVarint(b, int64(k.token))
		b = appendText(b, k.result)
		if !yield(recordKey, b) {
			return
		}
	}
	for e := range s.history.all() {
		b = binary.AppendUvarint(b[:0], e.order)
		b = binary.AppendVarint(b, int64(e.token))
		b = writer(b).names(e.resources, lease.MaxResources)
		b = appendText(appendText(b, e.holder), e.owner)
		b = append(b, e.request[:]...)
		b = binary.AppendVarint(b, e.granted)
		b = binary.AppendVarint(b, e.endedAt)
		b = appendText(b, e.reason)
		b = binary.AppendVarint(b, int64(e.superseded))
		b = appendText(appendText(b, e.by), e.note)
		if !yield(recordEnded, b) {
			return
		}
	}
	for record := range s.events.All() {
		e := unpackEvent(record)
		b = binary.AppendUvarint(b[:0], e.id.Index)
		b = binary.AppendUvarint(b, uint64(e.id.N))
		b = appendText(b, e.kind)
		b = appendText(b, e.resource)
		b = binary.AppendVarint(b, int64(e.token))
		b = appendText(b, e.holder)
		b = binary.AppendVarint(b, e.at)
		b = appendText(b, e.reason)
		b = binary.AppendVarint(b, int64(e.superseded))
		if !yield(recordEvent, b) {
			return
		}
	}
}

// stagedRecords yields the chunks of a restore in progress.
func (s *Snapshot) stagedRecords(yield func(kind byte, body []byte) bool) {
	if s.staged == nil {
		return
	}
	var b []byte
	for i, chunk := range s.staged.chunks {
		b = append(b[:0], s.staged.restore[:]...)
		b = binary.AppendVarint(b, s.staged.until)
		b = binary.AppendUvarint(b, uint64(i))
		b = appendText(b, chunk)
		if !yield(recordStaged, b) {
			return
		}
	}
}

func appendAcquisition(b []byte, a acquisition) []byte {
	b = appendText(b, a.metadata)
	b = writer(b).names(a.resources, lease.MaxResources)
	b = appendText(b, a.holder)
	b = appendText(b, a.node)
	b = appendText(b, a.owner)
	b = appendText(b, a.key)
	b = append(b, a.request[:]...)
	b = writer(b).optionalSessionID(a.session)
	b = binary.AppendVarint(b, a.ttl)
	return binary.AppendVarint(b, a.lockDelay)
}

// snapshotWriter counts and hashes what w took.
type snapshotWriter struct {
	w   io.Writer
	sum xxhash.Digest
	n   int64
}

func (w *snapshotWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	w.n += int64(n)
	w.sum.Write(b[:n])
	return n, err
}
