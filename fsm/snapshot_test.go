package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/cespare/xxhash/v2"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// someState has records of every kind.
func someState(t testing.TB) *State {
	t.Helper()
	s := New()
	for i, c := range []Command{
		SetFloor{Floor: 1 << 40},
		Acquire{Resources: []string{"b"}, Holder: "w1", TTL: 5000, Request: request},
		Acquire{Resources: []string{"a/ü"}, Holder: "w2", TTL: 86_400_000, Metadata: []byte(`{"x":[1]}`)},
		Acquire{Resources: []string{"c"}, Holder: "w1", TTL: 5000},
		Next{Sequence: "orders", Count: 100}, Next{Sequence: "invoices", Count: 1},
		CreateSession{ID: lease.SessionID{1}, Holder: "w3", TTL: 5000, Caller: lease.Caller{Name: "k"}},
		Acquire{Resources: []string{"d", "e"}, Holder: "w3", Session: lease.SessionID{1}, Request: lease.RequestID{6}, Caller: lease.Caller{Name: "k"}, Key: lease.Key{Text: "k1", Payload: [16]byte{9}}},
		Acquire{Resources: []string{"b", "f"}, Holder: "w4", TTL: 5000, Wait: 5000, Request: lease.RequestID{7}, Node: "n1", Key: lease.Key{Text: "k2"}},
		Acquire{Resources: []string{"g"}, Holder: "w1", TTL: 5000, LockDelay: 9000},
		Revoke{Resource: "g", Reason: "stuck", Key: lease.Key{Text: "k3"}},
		StartSequence{Sequence: "z", Start: 5},
		Renew{Resource: "b", Token: 1<<40 + 1, TTL: 60_000},
	} {
		out, err := s.Apply(uint64(i)*2+1, 3, entryOf(3, int64(i)*10, 1_750_000_000_000, c))
		if err != nil || out.Results[0].Err != nil {
			t.Fatal(out, err)
		}
	}
	return s
}

func TestSnapshotReadsBackUnchanged(t *testing.T) {
	for name, s := range map[string]*State{"empty": New(), "some": someState(t)} {
		t.Run(name, func(t *testing.T) {
			b := bytesOf(t, s)
			got, err := ReadSnapshot(iotest.OneByteReader(bytes.NewReader(b)))
			if err != nil {
				t.Fatal(err)
			}
			checkIndexes(t, got)
			if got.Info() != s.Info() || !bytes.Equal(bytesOf(t, got), b) {
				t.Errorf("got %+v, want %+v", got.Info(), s.Info())
			}
			if got.limits != s.limits {
				t.Errorf("limits %+v", got.limits)
			}
		})
	}
}

// bitsToFlip returns all bits of a byte in the slow tier, and otherwise one that depends on its offset.
func bitsToFlip(offset int) []int {
	if testkit.Slow {
		return []int{0, 1, 2, 3, 4, 5, 6, 7}
	}
	return []int{offset % 8}
}

// A snapshot that is truncated, has a flipped bit or has trailing data is rejected.
func TestCorruptSnapshotIsRejected(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	good := bytesOf(t, someState(t))
	for n := range good {
		if s, err := ReadSnapshot(bytes.NewReader(good[:n])); s != nil || !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("%d of %d bytes: %v, %v", n, len(good), s, err)
		}
		for _, bit := range bitsToFlip(n) {
			bad := bytes.Clone(good)
			bad[n] ^= 1 << bit
			if s, err := ReadSnapshot(bytes.NewReader(bad)); s != nil || err == nil {
				t.Fatalf("bit %d of byte %d: %v, %v", bit, n, s, err)
			}
		}
	}
	if s, err := ReadSnapshot(bytes.NewReader(append(bytes.Clone(good), 0))); s != nil || err == nil {
		t.Errorf("a byte more: %v, %v", s, err)
	}
	broken := errors.New("broken disk")
	for _, n := range []int{0, 3, 20, len(good) - 9, len(good)} {
		r := io.MultiReader(bytes.NewReader(good[:n]), iotest.ErrReader(broken))
		if s, err := ReadSnapshot(r); s != nil || !errors.Is(err, broken) {
			t.Errorf("a disk that breaks after %d bytes: %v, %v", n, s, err)
		}
	}
	for _, version := range []byte{0, snapshotVersion + byte(NewestLevel), 255} {
		bad := bytes.Clone(good)
		bad[len(snapshotMagic)] = version
		if _, err := ReadSnapshot(bytes.NewReader(bad)); !errors.Is(err, ErrUnknown) {
			t.Errorf("version %d: %v", version, err)
		}
	}
}

// A snapshot with a valid checksum is still rejected if its records are inconsistent.
func TestInconsistentSnapshotIsRejected(t *testing.T) {
	type record struct {
		kind byte
		body []byte
	}
	figures := func(now int64, set bool, floor, counter, from int64) record {
		b := binary.AppendUvarint(nil, 7)
		b = binary.LittleEndian.AppendUint64(b, 99)
		b = appendBool(binary.AppendVarint(b, now), set)
		b = binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(b, floor), counter), from)
		b = binary.AppendVarint(b, floor)
		b = append(append(b, make([]byte, 8)...), 3, 3, 0, 0, 0) // 3 arrivals, 3 endings
		return record{recordScalars, b}
	}
	acquired := func(resource, holder, key string, request byte, session byte, ttl int64) []byte {
		a := acquisition{resources: []string{resource}, holder: holder, key: key, ttl: ttl}
		a.request[0], a.session[0] = request, session
		return writer(nil).acquisition(&a)
	}
	tail := func(b []byte, numbers ...int64) []byte {
		for _, n := range numbers {
			b = binary.AppendVarint(b, n)
		}
		return b
	}
	held := func(token, ttl, deadline int64, resource, holder string) record {
		return record{recordLease, append(tail(acquired(resource, holder, "", 0, 0, ttl), token, deadline, 1), 0, 0)}
	}
	granted := func(b []byte, token, deadline int64) record { // out of a queue
		return record{recordLease, append(tail(b, token, deadline, 1), 1, 0)}
	}
	waiter := func(arrival uint64, resource, key string, request byte) record {
		return record{recordWaiter, tail(binary.AppendUvarint(acquired(resource, "w", key, request, 0, 5000), arrival), 900, 1000)}
	}
	on := func(id byte, deadline int64) record {
		return record{recordSession, appendText(appendText(tail(append([]byte{id}, make([]byte, 15)...), 5000, deadline), "w"), "")}
	}
	vacant := func(name string, until int64) record {
		return record{recordDelay, tail(appendText(nil, name), until, 11)}
	}
	key := func(text string, expires int64, arrival uint64, token int64, result string) record {
		b := append(appendText([]byte{0}, text), make([]byte, 16)...)
		return record{recordKey, appendText(tail(binary.AppendUvarint(tail(b, expires), arrival), token), result)}
	}
	was := func(order uint64, token int64, names ...string) record {
		b := writer(tail(binary.AppendUvarint(nil, order), token)).names(names, unlimited)
		b = append(appendText(appendText(b, "w"), ""), make([]byte, 16)...)
		return record{recordEnded, appendText(appendText(tail(appendText(tail(b, 1, 2), "released"), 0), ""), "")}
	}
	event := func(index, n uint64) record {
		b := appendText(binary.AppendUvarint(binary.AppendUvarint(nil, index), n), "granted")
		return record{recordEvent, tail(appendText(tail(appendText(tail(appendText(b, "a"), 11), "w"), 5), ""), 0)}
	}
	sequence := func(last int64, name string) record {
		return record{recordSequence, appendText(append(binary.AppendVarint(nil, last), 0, 1, 0), name)}
	}
	finish := func(n uint64) record { return record{recordEnd, binary.AppendUvarint(nil, n)} }
	file := func(records ...record) []byte {
		b := append([]byte(snapshotMagic), snapshotVersion)
		for _, r := range records {
			b = binary.LittleEndian.AppendUint32(append(b, r.kind), uint32(len(r.body)))
			b = append(b, r.body...)
		}
		return binary.LittleEndian.AppendUint64(b, xxhash.Sum64(b))
	}
	fine := figures(1000, true, 10, 20, 500)
	a, b, s := held(11, 5000, 1001, "a", "w"), held(12, 5000, 6000, "b", "w"), sequence(15, "s")
	done := string(AppendResult(nil, Result{}))
	for _, f := range [][]byte{
		file(fine, a, b, s, finish(4)),
		file(fine, on(1, 1000), granted(acquired("c", "w", "k", 1, 1, 0), 13, 0), key("k", 0, 0, 13, ""), finish(4)),
		file(fine, a, vacant("c", 1000), waiter(2, "a", "k", 2), waiter(3, "a", "", 3), s, key("k", 0, 2, 0, ""), key("l", 1000, 0, 0, done), key("m", 61_000, 0, 14, ""),
			was(1, 14, "x", "y"), was(3, 15, "x"), event(6, 1), event(7, 1), event(7, 2), finish(14)),
	} {
		if _, err := ReadSnapshot(bytes.NewReader(f)); err != nil {
			t.Fatal(err)
		}
	}
	const day = 86_400_000
	for name, f := range map[string][]byte{
		"no records":                               file(),
		"no figures":                               file(a, finish(1)),
		"figures twice":                            file(fine, fine, finish(2)),
		"figures last":                             file(a, fine, finish(2)),
		"no end":                                   file(fine, a),
		"a wrong count":                            file(fine, a, finish(1)),
		"records after the end":                    file(fine, finish(1), a),
		"an unknown record":                        file(fine, record{100, []byte{1}}, finish(2)),
		"a record of kind zero":                    file(record{0, nil}, finish(1)),
		"sequences before leases":                  file(fine, s, a, finish(3)),
		"leases out of order":                      file(fine, b, a, finish(3)),
		"one resource twice":                       file(fine, a, held(12, 5000, 6000, "a", "w"), finish(3)),
		"one request twice":                        file(fine, granted(acquired("a", "w", "", 1, 0, 5000), 11, 5000), granted(acquired("b", "w", "", 1, 0, 5000), 12, 5000), finish(3)),
		"a queued lease, no request":               file(fine, granted(acquired("a", "w", "", 0, 0, 5000), 11, 5000), finish(2)),
		"a lease on no session":                    file(fine, granted(acquired("a", "w", "", 1, 1, 0), 11, 5000), finish(2)),
		"a session with a lease's end":             file(fine, on(1, 1000), granted(acquired("a", "w", "", 1, 1, 0), 11, 5000), finish(3)),
		"a session that has ended":                 file(fine, on(1, 999), finish(2)),
		"a session without an id":                  file(fine, on(0, 1000), finish(2)),
		"sessions out of order":                    file(fine, on(2, 1000), on(1, 1000), finish(3)),
		"a delay of what is held":                  file(fine, a, vacant("a", 1000), finish(3)),
		"a delay that is over":                     file(fine, vacant("a", 999), finish(2)),
		"a delay that is too long":                 file(fine, vacant("a", 61_001), finish(2)),
		"a waiter that never granted":              file(fine, a, waiter(4, "a", "", 1), finish(3)),
		"waiters out of order":                     file(fine, a, waiter(2, "a", "", 1), waiter(1, "a", "", 2), finish(4)),
		"two waiters, one request":                 file(fine, a, waiter(1, "a", "", 1), waiter(2, "a", "", 1), finish(4)),
		"a waiter whose key is gone":               file(fine, a, waiter(1, "a", "k", 1), finish(3)),
		"a lease whose key is gone":                file(fine, granted(acquired("a", "w", "k", 1, 0, 5000), 11, 5000), finish(2)),
		"a key of no waiter":                       file(fine, key("k", 0, 1, 0, ""), finish(2)),
		"a key of no lease":                        file(fine, key("k", 0, 0, 11, ""), finish(2)),
		"idempotency key does not match its lease": file(fine, a, key("k", 0, 0, 11, ""), finish(3)),
		"empty idempotency key":                    file(fine, key("", 1000, 0, 0, done), finish(2)),
		"idempotency key without an expiry":        file(fine, key("k", 0, 0, 0, done), finish(2)),
		"expired idempotency key":                  file(fine, key("k", 999, 0, 0, done), finish(2)),
		"a key without an answer":                  file(fine, key("k", 1000, 0, 0, ""), finish(2)),
		"keys out of order":                        file(fine, key("l", 1000, 0, 0, done), key("k", 1000, 0, 0, done), finish(3)),
		"a token live and ended":                   file(fine, a, was(1, 11, "a"), finish(3)),
		"a token that ended twice":                 file(fine, was(1, 11, "a"), was(2, 11, "a"), finish(3)),
		"endings out of order":                     file(fine, was(2, 11, "a"), was(1, 12, "a"), finish(3)),
		"an ending to come":                        file(fine, was(4, 11, "a"), finish(2)),
		"an ended lease without resources":         file(fine, was(1, 11), finish(2)),
		"events out of order":                      file(fine, event(7, 2), event(7, 1), finish(3)),
		"an event to come":                         file(fine, event(8, 1), finish(2)),
		"one token twice":                          file(fine, a, held(11, 5000, 6000, "b", "w"), finish(3)),
		"a token above the counter":                file(fine, held(21, 5000, 6000, "a", "w"), finish(2)),
		"token zero":                               file(fine, held(0, 5000, 6000, "a", "w"), finish(2)),
		"a lease that has ended":                   file(fine, held(11, 5000, 999, "a", "w"), finish(2)),
		"a lease beyond every TTL":                 file(fine, held(11, 5000, 1001+day, "a", "w"), finish(2)),
		"a TTL out of range":                       file(fine, held(11, 999, 1500, "a", "w"), finish(2)),
		"a name with an empty part":                file(fine, held(11, 5000, 1500, "a//b", "w"), finish(2)),
		"no holder":                                file(fine, held(11, 5000, 1500, "a", ""), finish(2)),
		"a lease with a byte too few":              file(fine, record{recordLease, a.body[:len(a.body)-1]}, finish(2)),
		"a lease with a byte more":                 file(fine, record{recordLease, append(bytes.Clone(a.body), 0)}, finish(2)),
		"a counter below the floor":                file(figures(1000, true, 10, 9, 0), finish(1)),
		"a counter beyond the tokens":              file(figures(1000, true, 10, 1_000_000_000_000_000, 0), finish(1)),
		"time below zero":                          file(figures(-1, true, 10, 20, 0), finish(1)),
		"tokens without a floor":                   file(figures(1000, false, 0, 20, 0), finish(1)),
		"a lease without a floor":                  file(figures(1000, false, 0, 0, 0), a, finish(2)),
		"a sequence without a floor":               file(figures(1000, false, 0, 0, 0), s, finish(2)),
		"sequences out of order":                   file(fine, s, sequence(15, "r"), finish(3)),
		"one sequence twice":                       file(fine, s, s, finish(3)),
		"a sequence at zero":                       file(fine, sequence(0, "s"), finish(2)),
		"a sequence beyond the range":              file(fine, sequence(1_000_000_000_000_000, "s"), finish(2)),
		"a sequence without a name":                file(fine, sequence(1, ""), finish(2)),
		"a huge record":                            file(fine, record{recordLease, make([]byte, maxRecord+1)}, finish(2)),
	} {
		s, err := ReadSnapshot(bytes.NewReader(f))
		if s != nil || err == nil {
			t.Errorf("%s: %v, %v", name, s, err)
		}
		if unknown := name == "an unknown record"; errors.Is(err, ErrUnknown) != unknown {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A snapshot holds the state at the time it was taken, while later entries are applied. Run it with the race detector.
func TestSnapshotDuringEntries(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	s := New()
	index := uint64(0)
	apply := func(now int64, commands ...Command) {
		index++
		if _, err := s.Apply(index, 1, entryOf(1, now, 0, commands...)); err != nil {
			t.Fatal(err)
		}
	}
	apply(0, SetFloor{})
	var names []Command
	for i := range 3000 {
		names = append(names, Acquire{Resources: []string{fmt.Sprintf("n/%d", i)}, Holder: "w", TTL: 3000 + int64(i%7)*1000}, Next{Sequence: fmt.Sprintf("s/%d", i%50), Count: 1})
	}
	apply(0, names...)

	var writers sync.WaitGroup
	for round := range testkit.ByTier[int64](t, 0, 2, 12) {
		want, frozen := bytesOf(t, s), s.Snapshot()
		writers.Go(func() {
			for range 2 {
				var b bytes.Buffer
				if _, err := frozen.WriteTo(&b); err != nil || !bytes.Equal(b.Bytes(), want) {
					t.Errorf("a snapshot changed while entries went on, %v", err)
				}
			}
		})
		for i := range int64(20) {
			var commands []Command
			for j := range int64(40) {
				n := (i*40 + j) * 3 % 3000
				name := fmt.Sprintf("n/%d", n)
				commands = append(commands,
					Renew{Resource: name, Token: lease.Token(n + 1)},
					Release{Resource: name, Token: lease.Token(n + 1 + j%3)},
					Acquire{Resources: []string{fmt.Sprintf("m/%d/%d", round, n)}, Holder: "w", TTL: 2000},
					Next{Sequence: fmt.Sprintf("s/%d", j), Count: 1})
			}
			apply(round*600+i, commands...)
		}
		checkIndexes(t, s)
	}
	writers.Wait()
}

// WriteTo returns the writer's first error, with the number of bytes written.
func TestWriteToFails(t *testing.T) {
	full := errors.New("disk full")
	s := filled(t, 5000).Snapshot()
	var size bytes.Buffer
	if _, err := s.WriteTo(&size); err != nil {
		t.Fatal(err)
	}
	for _, room := range []int{0, 1, 100_000, size.Len() - 9, size.Len() - 8, size.Len() - 1} {
		w := &fullDisk{room: room, err: full}
		if n, err := s.WriteTo(w); !errors.Is(err, full) || n != int64(room) {
			t.Errorf("room for %d: %d, %v", room, n, err)
		}
	}
}

type fullDisk struct {
	room int
	err  error
}

func (d *fullDisk) Write(b []byte) (int, error) {
	n := min(len(b), d.room)
	d.room -= n
	if n < len(b) {
		return n, d.err
	}
	return n, nil
}

func FuzzReadSnapshot(f *testing.F) {
	f.Add(bytesOf(f, New()))
	f.Add(bytesOf(f, someState(f)))
	f.Fuzz(func(t *testing.T, b []byte) {
		check := func(b []byte) {
			s, err := ReadSnapshot(bytes.NewReader(b))
			if err != nil {
				return
			}
			checkIndexes(t, s)
			if b[len(snapshotMagic)] == version1 {
				return // it is written in the current version
			}
			if again := bytesOf(t, s); !bytes.Equal(again, b) {
				t.Fatalf("%x is read as %x", b, again)
			}
		}
		check(b)
		// Also try a valid checksum, which a fuzzer would not find.
		if len(b) > 8 {
			body := b[:len(b)-8]
			check(binary.LittleEndian.AppendUint64(bytes.Clone(body), xxhash.Sum64(body)))
		}
	})
}
