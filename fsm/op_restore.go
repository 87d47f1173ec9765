package fsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// A restore merges what must never go back from a backup: the token counter, sequences and history. Its records are
// staged in chunks, which have no visible effect, and one last entry applies them atomically.

// maxStaged is how long a restore may take from its first chunk, in ms of authority time.
const maxStaged = 600_000

// Chunk is the size limit of a Stage's records, in bytes, beyond one record.
const Chunk = 256 << 10

// Stage stores one chunk of a restore. Chunk 0 discards any restore that was staged before.
type Stage struct {
	Restore lease.RequestID
	Number  int64
	Records []byte // in the snapshot format
}

var opStage = define(14, 1, anyNode, addsState, repeatable, func(r reader) (Command, error) {
	return r.command(Stage{Restore: r.requestID(), Number: r.varint(), Records: r.bytes(Chunk + maxRecord)})
})

func (Stage) traits() Traits { return opStage.unkeyed() }

func (c Stage) encode(w writer, _ int) writer {
	return w.raw(c.Restore[:]).int(c.Number).bytes(c.Records, Chunk+maxRecord)
}

func (c Stage) apply(s *State) Result {
	switch {
	case c.Number == 0:
		s.staged = &stagedRestore{restore: c.Restore, until: s.now + maxStaged}
	case s.staged == nil || s.staged.restore != c.Restore:
		return Result{Err: restoreLost()}
	case c.Number < int64(len(s.staged.chunks)):
		return Result{} // a retry
	case c.Number != int64(len(s.staged.chunks)):
		return Result{Err: lease.BadRequest("number", "is %d after %d chunks", c.Number, len(s.staged.chunks))}
	}
	// The copy in a snapshot that is being written keeps the list as it was.
	next := *s.staged
	next.chunks = append(slices.Clip(next.chunks), string(c.Records))
	s.staged = &next
	return Result{}
}

// Restore applies the staged chunks and ends all leases, sessions and waits. Later tokens are above AtLeast, the
// live counter and the backup's. The state's lock delays and minimum holds continue; a backup adds none.
type Restore struct {
	Restore    lease.RequestID
	Chunks     int64
	AtLeast    lease.Token
	Delay      int64
	Generation lease.Generation // of the events from now on
}

var opRestore = define(15, 1, anyNode, addsState, repeatable, func(r reader) (Command, error) {
	return r.command(Restore{
		Restore: r.requestID(), Chunks: r.varint(), AtLeast: r.token(), Delay: r.varint(), Generation: r.generation(),
	})
})

func (Restore) traits() Traits { return opRestore.unkeyed() }

func (c Restore) encode(w writer, _ int) writer {
	return w.raw(c.Restore[:]).int(c.Chunks).token(c.AtLeast).int(c.Delay).raw(c.Generation[:])
}

func (c Restore) apply(s *State) Result {
	if c.AtLeast < 0 || c.AtLeast >= lease.MaxToken || c.Delay < 0 || c.Delay > maxTTL ||
		c.Generation == (lease.Generation{}) {
		return Result{Err: lease.BadRequest("token_floor", "must be an integer from 0 to %d", lease.MaxToken-1)}
	}
	if !s.floorSet {
		return Result{Err: s.checkGranting()}
	}
	if s.generation == c.Generation {
		return Result{Token: s.floor} // a retry
	}
	if s.staged == nil || s.staged.restore != c.Restore || int64(len(s.staged.chunks)) != c.Chunks {
		return Result{Err: restoreLost()}
	}
	from := newBackupContents()
	for _, chunk := range s.staged.chunks {
		if err := from.read([]byte(chunk)); err != nil {
			return Result{Err: &lease.Error{Code: lease.CodeBadRequest, Field: "file", Detail: err.Error()}}
		}
	}
	if err := RequireLevel(s.level, LevelTenants); err != nil && len(from.creators)+len(from.tombstones) > 0 {
		return Result{Err: err}
	}
	if from.counter >= lease.MaxToken || s.counter >= lease.MaxToken {
		return Result{Err: exhausted(lease.CodeTokensExhausted, "the last token is issued")}
	}
	s.staged = nil
	s.restoreFrom(from, c.AtLeast, c.Delay, c.Generation)
	return Result{Token: s.floor}
}

// stagedRestore are the chunks of a restore.
type stagedRestore struct {
	restore lease.RequestID
	until   int64 // authority time, ms
	chunks  []string
}

func restoreLost() *lease.Error {
	err := refuse(lease.CodeRefused, "the restore timed out or was superseded by another")
	err.Procedure = "nothing was restored; run the restore again"
	return err
}

// backupContents is what a restore takes from a backup.
type backupContents struct {
	counter   lease.Token
	sequences map[string]sequence
	ended     []*endedLease // in their order
	live      []*endedLease // leases that were live, by token

	creators   map[string]string
	tombstones map[uint64]sequence
}

func newBackupContents() backupContents {
	return backupContents{sequences: map[string]sequence{}, creators: map[string]string{}, tombstones: map[uint64]sequence{}}
}

// restoreFrom ends all leases, sessions and waits, and merges a backup's contents into the state.
func (s *State) restoreFrom(from backupContents, atLeast lease.Token, delay int64, generation lease.Generation) {
	s.waiters.Scan(func(_ uint64, w *waiter) bool {
		r := Result{Err: refuse(lease.CodeLeaseLost, storedtext.RestoredWhileWaiting)}
		r.Err.Reason = lease.ReasonRestored
		s.settleKey(&w.acquisition, r)
		s.settle(w, r)
		return true
	})
	live := s.leases.byToken.Freeze()
	fresh := New()
	fresh.scalars, fresh.limits, fresh.entry = s.scalars, s.limits, s.entry
	fresh.keys = s.keys
	fresh.sequences, fresh.creators, fresh.tombstones = s.sequences, s.creators, s.tombstones
	fresh.delays, fresh.delayExpiries = s.delays, s.delayExpiries

	fresh.continueAbove(max(s.counter, from.counter, atLeast), delay)
	for k := range keysIn(fresh.keys.byName.MapView) {
		fresh.usage.charge(k.owner, k.usage())
	}
	fresh.chargeSequences()
	for _, m := range s.minHolds.Scan {
		fresh.addMinHold(m)
	}
	fresh.mergeSequences(from)
	fresh.mergeHistory(from, s)
	fresh.generation, fresh.dropped, fresh.stalled, fresh.unprotected = generation, lease.EventID{}, false, ""
	*s = *fresh
	for h := range leasesIn(live) {
		for _, name := range h.resources {
			if h.lockDelay > 0 {
				s.startLockDelay(name, h)
			}
			s.emit(event{kind: lease.EventRestored, resource: name, token: h.token, holder: h.holder})
		}
		s.addToHistory(h, lease.ReasonRestored, "", "")
		s.expireKey(&h.acquisition)
	}
}

// mergeHistory fills an empty history with the backup's, then the previous state's, leaving room for the leases
// that are about to end. If both know a token, the previous state wins.
func (s *State) mergeHistory(from backupContents, previous *State) {
	s.endings = 0
	add := func(e *endedLease) {
		s.endings++
		e.order = s.endings
		s.history.add(e)
	}
	earlier := append(from.ended, from.live...)
	skip := len(earlier) + previous.history.len() + previous.leases.byToken.Len() - s.limits.history
	for _, e := range earlier {
		if skip--; skip < 0 && !previous.leases.has(e.token) && !previous.history.has(e.token) {
			add(e)
		}
	}
	for e := range previous.history.view().all() {
		if skip--; skip < 0 {
			add(&e)
		}
	}
}

// mergeSequences merges a backup's sequences and tombstones. Values may have been issued that neither side knows
// of, so each continues above the floor, or is frozen if it has an explicit start.
func (s *State) mergeSequences(from backupContents) {
	for hash, q := range from.tombstones {
		s.raiseTombstone(hash, q)
	}
	// In order, so that replicas agree on which ones fit.
	for _, name := range slices.Sorted(maps.Keys(from.sequences)) {
		q := from.sequences[name]
		if have, ok := s.sequences.Get(name); ok || s.sequences.Len() < s.limits.sequences {
			s.setSequence(name, q.merge(have), from.creators[name])
		} else if s.level >= LevelTenants {
			s.raiseTombstone(nameHash(name), q)
		}
	}
	resume := func(q sequence) sequence {
		if q.explicitStart {
			q.frozen = true
		} else {
			q.last = max(q.last, s.floor)
		}
		return q
	}
	for name, q := range s.sequences.Copy().Scan {
		deleted, _ := s.tombstones.Get(nameHash(name))
		s.sequences.Set(name, resume(q.merge(deleted)))
	}
	for hash, q := range s.tombstones.Copy().Scan {
		s.tombstones.Set(hash, resume(q))
	}
}

func (q sequence) merge(o sequence) sequence {
	q.last, q.explicitStart, q.issued = max(q.last, o.last), q.explicitStart || o.explicitStart, q.issued || o.issued
	return q
}

// read adds the records of a chunk.
func (c *backupContents) read(chunk []byte) error {
	for len(chunk) > 0 {
		kind, body, rest, err := splitRecord(chunk)
		if err != nil {
			return err
		}
		chunk = rest
		r := &reader{b: body}
		switch kind {
		case recordScalars:
			var s State
			s.readScalars(r)
			c.counter = s.counter
		case recordSequence:
			name, q := readSequenceRecord(r)
			q.frozen = false
			c.sequences[strings.Clone(name)] = q
		case recordCreator:
			name, owner := r.creator()
			c.creators[name] = owner
		case recordTombstone:
			hash, q := r.tombstone()
			c.tombstones[hash] = q
		case recordEnded:
			e := readEndedRecord(r)
			if r.err == nil {
				c.ended = append(c.ended, e)
			}
		case recordLease: // it was live then
			a := readAcquisitionRecord(r)
			token := lease.Token(r.between(1, int64(lease.MaxToken)))
			r.varint()
			granted := r.varint()
			r.bool()
			r.varint()
			if r.err == nil {
				c.live = append(c.live, &endedLease{
					token: token, resources: a.resources, holder: a.holder, owner: a.owner, granted: granted,
					reason: lease.ReasonRestored,
				})
			}
		default:
			return fmt.Errorf("record kind %d in a restore", kind)
		}
		if err := r.finish(); err != nil {
			return err
		}
	}
	return nil
}

// splitRecord takes the first record off.
func splitRecord(b []byte) (kind byte, body, rest []byte, err error) {
	if len(b) < recordHead {
		return 0, nil, nil, errors.New("truncated record")
	}
	n := int(binary.LittleEndian.Uint32(b[1:]))
	if n > len(b)-recordHead {
		return 0, nil, nil, errors.New("truncated record")
	}
	return b[0], b[recordHead : recordHead+n], b[recordHead+n:], nil
}

// Contents summarizes a snapshot.
type Contents struct {
	Level     int // feature level
	Index     uint64
	Floor     lease.Token
	LastToken lease.Token
	Leases    int // that would end
	Sessions  int
	Waiters   int
	Sequences int
	Started   []lease.Sequence // those with a start, which a restore freezes
	Ended     int
	Events    int
	Records   uint64 // as its end counts them
	Sum       uint64 // the checksum at its end
}

// ScanSnapshot verifies a snapshot's records, their count and the checksum, without keeping it in memory. If each is
// not nil, it receives the records that a restore uses, in chunks.
func ScanSnapshot(in io.Reader, each func(chunk []byte) error) (Contents, error) {
	var c Contents
	r := &snapshotReader{r: bufio.NewReaderSize(in, 64<<10)}
	version, err := r.header()
	if err == nil && version == version1 {
		err = fmt.Errorf("version %d: restore requires version %d or later", version, snapshotVersion)
	}
	if err != nil {
		return c, explainEOF(err)
	}
	c.Level = levelOf(version)
	var chunk []byte
	flush := func(least int) error {
		if each == nil || len(chunk) < least {
			return nil
		}
		err := each(chunk)
		chunk = chunk[:0]
		return err
	}
	last := byte(recordScalars)
	for n := uint64(0); ; n++ {
		kind, body, err := r.record()
		if err != nil {
			return c, explainEOF(err)
		}
		if kind < last || (kind == recordScalars) != (n == 0) {
			return c, fmt.Errorf("record %d: kind %d is out of order", n, kind)
		}
		last = kind
		switch kind {
		case recordScalars:
			var s State
			s.readScalars(body)
			c.Index, c.Floor, c.LastToken = s.index, s.floor, s.counter
		case recordSession:
			c.Sessions++
		case recordLease:
			c.Leases++
		case recordWaiter:
			c.Waiters++
		case recordSequence:
			c.Sequences++
			if name, q := readSequenceRecord(body); q.explicitStart {
				c.Started = append(c.Started, q.describe(name))
			}
		case recordEnded:
			c.Ended++
		case recordCreator, recordTombstone:
			body.check(c.Level >= LevelTenants, "kind %d at feature level %d", kind, c.Level)
		case recordEvent:
			c.Events++
		case recordEnd:
			if count := body.uvarint(); body.err != nil || count != n {
				return c, fmt.Errorf("expected %d records, found %d", count, n)
			}
			if err := r.end(); err != nil {
				return c, explainEOF(err)
			}
			c.Records, c.Sum = n, r.sum.Sum64()
			return c, flush(1)
		}
		if body.err != nil {
			return c, fmt.Errorf("record %d: %w", n, body.err)
		}
		switch kind {
		case recordScalars, recordSequence, recordEnded, recordLease, recordCreator, recordTombstone:
			if each == nil {
				continue
			}
			one := newBackupContents()
			if err := one.read(r.buf); err != nil {
				return c, fmt.Errorf("record %d: %w", n, err)
			}
			chunk = append(chunk, r.buf...)
			if err := flush(Chunk); err != nil {
				return c, err
			}
		}
	}
}

// RestoreRecords passes the chunks to stage to each; found is the result of ScanSnapshot. Every node keeps them in
// memory, so it omits metadata, and the leases that do not fit in the history.
func RestoreRecords(in io.Reader, found Contents, each func(chunk []byte) error) error {
	beyond := max(0, found.Ended+found.Leases-defaultLimits.history)
	ended := min(beyond, found.Ended)
	skip := map[byte]int{recordEnded: ended, recordLease: beyond - ended}
	var chunkOut []byte
	_, err := ScanSnapshot(in, func(chunk []byte) error {
		for len(chunk) > 0 {
			kind, body, rest, err := splitRecord(chunk)
			if err != nil {
				return err
			}
			chunk = rest
			if skip[kind] > 0 {
				skip[kind]--
				continue
			}
			if kind == recordLease { // its metadata comes first
				r := &reader{b: body}
				r.take(r.count(lease.MaxMetadata))
				body = append([]byte{0}, body[r.off:]...)
			}
			chunkOut = append(binary.LittleEndian.AppendUint32(append(chunkOut, kind), uint32(len(body))), body...)
			if len(chunkOut) >= Chunk {
				if err := each(chunkOut); err != nil {
					return err
				}
				chunkOut = chunkOut[:0]
			}
		}
		return nil
	})
	if err == nil && len(chunkOut) > 0 {
		err = each(chunkOut)
	}
	return err
}

func explainEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("file is truncated: %w", io.ErrUnexpectedEOF)
	}
	return err
}
