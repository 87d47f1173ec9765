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

// A snapshot has a header, then records in the order of their kinds (record_encoding.go), and last an xxhash64 of all
// that, in 8 little-endian bytes. Records of one kind are sorted like their table, so equal states give equal bytes.
//
// The header is snapshotMagic and a version: snapshotVersion at feature level 1, and one more at each further level.
const (
	snapshotMagic   = "HWFS"
	snapshotVersion = 2 // for version 1, see format_v1.go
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
	history   *historyView // a pointer, like events, so that Snapshot stays a comparable type
	events    *packed.QueueView
	staged    *stagedRestore

	creators   *btree.Map[string, string]
	tombstones *btree.Map[uint64, sequence]
	minHolds   *btree.Map[lease.Token, *minHold]
}

// Snapshot freezes the current state. Its trees are copy-on-write, so it shares their nodes with the state.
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

// Figures returns the snapshot's last entry, token floor and last token.
func (s *Snapshot) Figures() (index uint64, floor, last lease.Token) {
	return s.index, s.floor, s.counter
}

// Backup returns the snapshot in the format of a backup, which has nothing from a feature level above LevelTenants.
// A restore needs none of that, and earlier releases can then read the backup.
func (s *Snapshot) Backup() *Snapshot {
	backup := *s
	backup.level = min(s.level, LevelTenants)
	return &backup
}

// WriteTo streams the snapshot to w. It returns the number of bytes written, and w's first error.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	hashed := &hashingWriter{w: w}
	hashed.sum.Reset()
	out := &recordWriter{w: bufio.NewWriterSize(hashed, 64<<10)}
	out.w.WriteString(snapshotMagic)
	out.w.WriteByte(snapshotVersion + byte(s.level-1))
	out.write(out.begin(recordScalars).scalars(&s.scalars))
	s.writeLive(out)
	s.writePast(out)
	s.writeStaged(out)
	s.writeLaterLevels(out)
	out.write(out.begin(recordEnd).uint(out.count))
	if err := out.w.Flush(); err != nil {
		return hashed.n, err
	}
	_, err := hashed.Write(writer(nil).uint64(hashed.sum.Sum64()))
	return hashed.n, err
}

// writeLive writes the sessions, leases, lock delays, waiters and sequences.
func (s *Snapshot) writeLive(out *recordWriter) {
	for _, sess := range s.sessions.Scan {
		b := out.begin(recordSession).raw(sess.id[:]).int(sess.ttl).int(sess.deadline)
		out.write(b.text(sess.holder).text(sess.owner))
	}
	for h := range leasesIn(s.leases) {
		b := out.begin(recordLease).acquisition(&h.acquisition).token(h.token)
		if !out.write(b.int(h.deadline).int(h.granted).bool(h.indexedByRequest).int(h.waited)) {
			return
		}
	}
	for name, d := range s.delays.Scan {
		out.write(out.begin(recordDelay).text(name).int(d.until).token(d.token))
	}
	for _, w := range s.waiters.Scan {
		out.write(out.begin(recordWaiter).acquisition(&w.acquisition).uint(w.arrival).int(w.since).int(w.deadline))
	}
	for name, q := range s.sequences.Scan {
		out.write(out.begin(recordSequence).namedSequence(name, q))
	}
}

// writePast writes the idempotency keys, the history and the events.
func (s *Snapshot) writePast(out *recordWriter) {
	for k := range keysIn(s.keys) {
		b := out.begin(recordKey).text(k.owner).text(k.text).raw(k.payload[:])
		if !out.write(b.int(k.expires).uint(k.arrival).token(k.token).text(k.result)) {
			return
		}
	}
	for e := range s.history.all() {
		out.write(out.begin(recordEnded).endedLease(&e))
	}
	for record := range s.events.All() {
		e := unpackEvent(record)
		b := out.begin(recordEvent).uint(e.id.Index).uint(uint64(e.id.N)).text(string(e.kind)).text(e.resource)
		out.write(b.token(e.token).text(e.holder).int(e.at).text(e.reason).token(e.superseded))
	}
}

// writeStaged writes the chunks of a restore in progress.
func (s *Snapshot) writeStaged(out *recordWriter) {
	if s.staged == nil {
		return
	}
	for i, chunk := range s.staged.chunks {
		out.write(out.begin(recordStaged).raw(s.staged.restore[:]).int(s.staged.until).uint(uint64(i)).text(chunk))
	}
}

// recordWriter writes and counts records. w keeps the first error, so only the loops over the largest tables check for
// one, to stop early.
type recordWriter struct {
	w     *bufio.Writer
	buf   writer
	count uint64
}

// begin returns the head of a record. The caller appends the body, and passes both to write.
func (out *recordWriter) begin(kind byte) writer { return append(out.buf[:0], kind, 0, 0, 0, 0) }

func (out *recordWriter) write(record writer) (ok bool) {
	binary.LittleEndian.PutUint32(record[1:], uint32(len(record)-recordHead))
	out.buf = record
	out.count++
	_, err := out.w.Write(record)
	return err == nil
}

// hashingWriter counts and hashes the bytes that w accepts.
type hashingWriter struct {
	w   io.Writer
	sum xxhash.Digest
	n   int64
}

func (w *hashingWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	w.n += int64(n)
	w.sum.Write(b[:n])
	return n, err
}
