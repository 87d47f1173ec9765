package fsm

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

// goldenLog has every kind of entry and command, in the order of application. Its files in testdata/golden/vN were
// written by version N of the format. Like a user's log, they are never rewritten.
//
// To add the files of a new version, raise goldenVersion and run the following, which creates only missing files:
//
//	HIGHWATER_WRITE_GOLDEN=1 go test ./fsm -run TestGolden
var goldenLog = []struct {
	file  string
	index uint64
	term  uint64
	entry entry
}{
	{"lead", 2, 2, entry{kind: entryLead, wall: 1_764_500_000_123}},
	{"set-floor", 3, 2, entry{kind: entryCommands, term: 2, now: 0, wall: 1_764_500_000_130, commands: []Command{
		SetFloor{Floor: 462_553_088_262_144, Delay: 1000, Generation: lease.Generation{0xa1, 2, 3, 4, 5, 6, 7, 0xff}},
	}}},
	{"tick", 4, 2, entry{kind: entryCommands, term: 2, now: 1000, wall: 1_764_500_001_130}},
	{"acquire", 6, 2, entry{kind: entryCommands, term: 2, now: 1250, wall: 1_764_500_001_380, commands: []Command{
		Acquire{
			Resources: []string{"invoices/B-1042/ü"}, Holder: "worker-a.example", TTL: 15_000, Metadata: []byte(`{"build":"1.2.3","n":[1,2]}`),
			Request: lease.RequestID{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255},
		},
		Acquire{Resources: []string{"a"}, Holder: "w", TTL: 86_400_000},
		Acquire{Resources: []string{"b"}, Holder: "w", TTL: 1000},
	}}},
	{"renew", 7, 2, entry{kind: entryCommands, term: 2, now: 2000, wall: 1_764_500_002_130, commands: []Command{
		Renew{Resource: "invoices/B-1042/ü", Token: 462_553_088_262_145, TTL: 60_000},
		Renew{Resource: "invoices/B-1042/ü", Token: 462_553_088_262_145},
	}}},
	{"release", 8, 2, entry{kind: entryCommands, term: 2, now: 2001, wall: 1_764_500_002_131, commands: []Command{
		Release{Resource: "b", Token: 462_553_088_262_147},
	}}},
	{"next", 9, 2, entry{kind: entryCommands, term: 2, now: 2002, wall: 1_764_500_002_132, commands: []Command{
		Next{Sequence: "orders", Count: 100_000},
		Next{Sequence: "ids/ü", Count: 1},
	}}},
	{"session", 10, 2, entry{kind: entryCommands, term: 2, now: 2100, wall: 1_764_500_002_200, commands: []Command{
		CreateSession{ID: goldenSession, Holder: "worker-b", TTL: 20_000, Key: lease.Key{Text: "k1", Payload: [16]byte{1}}, Caller: lease.Caller{Name: "svc-b"}},
		RenewSession{ID: goldenSession, TTL: 30_000, Caller: lease.Caller{Name: "svc-b"}},
		CreateSession{ID: lease.SessionID{9}, Holder: "gone", TTL: 1000},
		EndSession{ID: lease.SessionID{9}, Key: lease.Key{Text: "k0", Payload: [16]byte{7}}, Caller: lease.Caller{Operate: true}},
	}}},
	{"queue", 11, 2, entry{kind: entryCommands, term: 2, now: 2101, wall: 1_764_500_002_201, commands: []Command{
		Acquire{
			Resources: []string{"c", "d"}, Holder: "worker-b", Session: goldenSession, LockDelay: 5000, Request: lease.RequestID{1},
			Key: lease.Key{Text: "k2", Payload: [16]byte{2}}, Node: "n2", Caller: lease.Caller{Name: "svc-b"},
		},
		Acquire{
			Resources: []string{"a"}, Holder: "worker-c", TTL: 10_000, Wait: 60_000, Request: lease.RequestID{2}, Node: "n3",
			Key: lease.Key{Text: "k3", Payload: [16]byte{3}}, Caller: lease.Caller{Name: "svc-c", Operate: true},
		},
		Acquire{Resources: []string{"a", "e"}, Holder: "worker-d", TTL: 10_000, Wait: 60_000, Request: lease.RequestID{3}, Node: "n1"},
		Acquire{Resources: []string{"a"}, Holder: "worker-e", TTL: 10_000, Wait: 60_000, Request: lease.RequestID{4}, Node: "n1"},
		Abandon{Request: lease.RequestID{4}},
	}}},
	{"revoke", 12, 2, entry{kind: entryCommands, term: 2, now: 2102, wall: 1_764_500_002_202, commands: []Command{
		Acquire{Resources: []string{"f"}, Holder: "w", TTL: 1000, LockDelay: 60_000},
		Revoke{Resource: "f", Token: 462_553_088_262_149, Reason: "stuck", Key: lease.Key{Text: "k4", Payload: [16]byte{4}}, Caller: lease.Caller{Name: "ops", Operate: true}},
		Revoke{Resource: "invoices/B-1042/ü"},
		StartSequence{Sequence: "numbers", Start: 1000, Key: lease.Key{Text: "k5", Payload: [16]byte{5}}, Caller: lease.Caller{Name: "ops", Operate: true}},
	}}},
	{"batch", 13, 2, entry{kind: entryCommands, term: 2, now: 2103, wall: 1_764_500_002_203, commands: []Command{
		Batch{Commands: []Command{
			Acquire{Resources: []string{"g"}, Holder: "w", TTL: 9000}, Renew{Resource: "c", Token: 462_553_088_262_148},
			Release{Resource: "nobody/s", Token: 1}, Next{Sequence: "numbers", Count: 2},
		}, Key: lease.Key{Text: "k6", Payload: [16]byte{6}}, Caller: lease.Caller{Name: "svc-b"}},
	}}},
	{"void", 15, 4, entry{kind: entryCommands, term: 2, now: 90_000, wall: 1_764_500_090_130, commands: []Command{
		Release{Resource: "a", Token: 462_553_088_262_146},
	}}},
	{"raise-floor", 16, 2, entry{kind: entryCommands, term: 2, now: 2103, wall: 1_764_500_002_204, commands: []Command{
		RaiseFloor{AtLeast: 463_000_000_000_000, Delay: 1001},
	}}},
	{"restore", 17, 2, entry{kind: entryCommands, term: 2, now: 2103, wall: 1_764_500_002_205, commands: []Command{
		Stage{Restore: lease.RequestID{0xb0, 15: 1}, Records: []byte{recordSequence, 6, 0, 0, 0, 20, 0, 1, 0, 1, 's'}},
		Restore{Restore: lease.RequestID{0xb0, 15: 2}, Chunks: 1, AtLeast: 470_000_000_000_000, Delay: 1001, Generation: lease.Generation{9}}, // of another one
	}}},
}

var goldenSession = lease.SessionID{0xab, 0xcd, 15: 0xef}

const goldenVersion = "v2"

// The golden entries and snapshots of the current version decode to the same fields, have the same effects, and are
// still written the same way.
func TestGoldenFilesAreUnchanged(t *testing.T) {
	dir := filepath.Join("testdata", "golden", goldenVersion)
	s := New()
	for _, g := range goldenLog {
		b := golden(t, filepath.Join(dir, "entry-"+g.file+".bin"), appendEntry(nil, g.entry))
		e, err := decodeEntry(b)
		if err != nil {
			t.Fatalf("%s: %v", g.file, err)
		}
		if !reflect.DeepEqual(e, g.entry) {
			t.Errorf("%s is read as %+v, want %+v", g.file, e, g.entry)
		}
		if again := appendEntry(nil, e); !bytes.Equal(again, b) {
			t.Errorf("%s is written as %x, was %x", g.file, again, b)
		}
		if _, err := s.Apply(g.index, g.term, b); err != nil {
			t.Fatalf("%s: %v", g.file, err)
		}
	}

	b := golden(t, filepath.Join(dir, "snapshot.bin"), bytesOf(t, s))
	got, err := ReadSnapshot(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	g := lease.Generation{0xa1, 2, 3, 4, 5, 6, 7, 0xff}
	want := scalars{
		index: 17, digest: got.digest, now: 2103, floorSet: true, floor: 463_000_000_000_000, counter: 463_000_000_000_000,
		grantsFrom: 3104, rateFrom: 463_000_000_000_000, generation: g, arrivals: 3, endings: 3, level: 1,
	}
	if got.scalars != want || got.digest != s.digest {
		t.Errorf("the snapshot says %+v, want %+v; digest of the log %d", got.scalars, want, s.digest)
	}
	leases := []liveLease{
		{resources: []string{"a"}, holder: "w", ttl: 86_400_000, token: 462_553_088_262_146, deadline: 86_401_250, granted: 1_764_500_001_380},
		{
			resources: []string{"c", "d"}, holder: "worker-b", node: "n2", owner: "svc-b", key: "k2", request: lease.RequestID{1},
			session: goldenSession, lockDelay: 5000,
			token: 462_553_088_262_148, granted: 1_764_500_002_201,
		},
		{resources: []string{"g"}, holder: "w", owner: "svc-b", ttl: 9000, token: 462_553_088_262_150, deadline: 11_103, granted: 1_764_500_002_203},
	}
	if all := leasesOf(got); !reflect.DeepEqual(all, leases) {
		t.Errorf("the snapshot holds %+v, want %+v", all, leases)
	}
	var rest []string
	note := func(format string, args ...any) { rest = append(rest, fmt.Sprintf(format, args...)) }
	got.sessions.Scan(func(id string, sess *session) bool {
		note("session %s %d %d %s %s", id, sess.ttl, sess.deadline, sess.holder, sess.owner)
		return true
	})
	got.delays.Scan(func(name string, d lockDelay) bool { note("delay %s %d %d", name, d.until, d.token); return true })
	got.waiters.Scan(func(_ uint64, w *waiter) bool {
		note("waiter %d %v %s %d %d %s", w.arrival, w.resources, w.holder, w.since, w.deadline, w.key)
		return true
	})
	for name, q := range got.sequences.Scan { // the golden text calls explicitStart "told"
		note("sequence %s {last:%d told:%t issued:%t frozen:%t}", name, q.last, q.explicitStart, q.issued, q.frozen)
	}
	for k := range keysIn(got.keys.byName.MapView) {
		note("key %s %s %d %d %d %d", k.owner, k.text, k.payload[0], k.expires, k.arrival, k.token)
	}
	for e := range got.history.view().all() {
		note("ended %d %d %v %s %d %s %s", e.order, e.token, e.resources, e.reason, e.superseded, e.by, e.note)
	}
	for _, e := range got.Query(Events{After: lease.EventID{Generation: g}, Limit: 100}).Events {
		note("event %d.%d %s %s %d %s %s", e.ID.Index, e.ID.N, e.Type, e.Resource, e.Token, e.Holder, e.Reason)
	}
	note("staged %x until %d: %x", got.staged.restore, got.staged.until, got.staged.chunks)
	if text := strings.Join(rest, "\n") + "\n"; string(golden(t, filepath.Join(dir, "snapshot.txt"), []byte(text))) != text {
		t.Errorf("the snapshot has\n%s", text)
	}
	if !bytes.Equal(bytesOf(t, got), b) || !bytes.Equal(bytesOf(t, s), b) {
		t.Error("the snapshot, or the log before it, is written another way than it was")
	}
}

// The golden entries of version 1 decode to the same fields, and produce the state of their snapshot, without history
// or events.
func TestGoldenVersion1StillOpens(t *testing.T) {
	dir := filepath.Join("testdata", "golden", "v1")
	floor := lease.Token(462_553_088_262_144)
	request := lease.RequestID{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255}
	metadata := `{"build":"1.2.3","n":[1,2]}`
	s := New()
	for _, g := range []struct {
		file        string
		index, term uint64
		entry       entry
	}{
		{"lead", 2, 2, entry{kind: entryLead, wall: 1_764_500_000_123}},
		{"set-floor", 3, 2, entry{kind: entryCommands, term: 2, now: 0, wall: 1_764_500_000_130, commands: []Command{
			SetFloor{Floor: floor, Delay: 1000, Generation: v1Generation(floor)},
		}}},
		{"tick", 4, 2, entry{kind: entryCommands, term: 2, now: 1000, wall: 1_764_500_001_130}},
		{"acquire", 6, 2, entry{kind: entryCommands, term: 2, now: 1250, wall: 1_764_500_001_380, commands: []Command{
			Acquire{Resources: []string{"invoices/B-1042/ü"}, Holder: "worker-a.example", TTL: 15_000, Metadata: []byte(metadata), Request: request},
			Acquire{Resources: []string{"a"}, Holder: "w", TTL: 86_400_000},
			Acquire{Resources: []string{"b"}, Holder: "w", TTL: 1000},
		}}},
		{"renew", 7, 2, entry{kind: entryCommands, term: 2, now: 2000, wall: 1_764_500_002_130, commands: []Command{
			Renew{Resource: "invoices/B-1042/ü", Token: 462_553_088_262_145, TTL: 60_000},
			Renew{Resource: "invoices/B-1042/ü", Token: 462_553_088_262_145},
		}}},
		{"release", 8, 2, entry{kind: entryCommands, term: 2, now: 2001, wall: 1_764_500_002_131, commands: []Command{
			Release{Resource: "b", Token: 462_553_088_262_147},
		}}},
		{"next", 9, 2, entry{kind: entryCommands, term: 2, now: 2002, wall: 1_764_500_002_132, commands: []Command{
			Next{Sequence: "orders", Count: 100_000},
			Next{Sequence: "ids/ü", Count: 1},
		}}},
		{"void", 11, 4, entry{kind: entryCommands, term: 2, now: 90_000, wall: 1_764_500_090_130, commands: []Command{
			Release{Resource: "a", Token: 462_553_088_262_146},
		}}},
	} {
		b := golden(t, filepath.Join(dir, "entry-"+g.file+".bin"), nil)
		e, err := decodeEntry(b)
		g.entry.v1 = true
		if err != nil || !reflect.DeepEqual(e, g.entry) {
			t.Errorf("%s is read as %+v, %v, want %+v", g.file, e, err, g.entry)
		}
		if out, err := s.Apply(g.index, g.term, b); err != nil || out.Void != (g.file == "void") {
			t.Fatalf("%s: %+v, %v", g.file, out, err)
		}
	}
	got, err := ReadSnapshot(bytes.NewReader(golden(t, filepath.Join(dir, "snapshot.bin"), nil)))
	if err != nil {
		t.Fatal(err)
	}
	want := scalars{
		index: 11, digest: s.digest, now: 2002, floorSet: true, floor: floor, counter: 462_553_088_262_147, grantsFrom: 1000, rateFrom: floor,
		generation: v1Generation(floor), level: 1,
	}
	if got.scalars != want {
		t.Errorf("the snapshot says %+v, want %+v", got.scalars, want)
	}
	leases := []liveLease{
		{
			resources: []string{"invoices/B-1042/ü"}, holder: "worker-a.example", metadata: metadata, request: request, ttl: 60_000,
			token: 462_553_088_262_145, deadline: 62_000, granted: 1_764_500_001_380,
		},
		{resources: []string{"a"}, holder: "w", ttl: 86_400_000, token: 462_553_088_262_146, deadline: 86_401_250, granted: 1_764_500_001_380},
	}
	if all := leasesOf(got); !reflect.DeepEqual(all, leases) {
		t.Errorf("the snapshot holds %+v, want %+v", all, leases)
	}
	if !bytes.Equal(bytesOf(t, got), bytesOf(t, s)) {
		t.Error("the snapshot, and the log before it, make different states")
	}
	checkIndexes(t, got)
	// The state continues with entries of the current version.
	next := entryOf(5, 3000, 0,
		Next{Sequence: "orders", Count: 1}, Release{Resource: "a", Token: 462_553_088_262_146})
	if _, err := got.Apply(12, 5, next); err != nil || got.events.len() != 1 {
		t.Errorf("%v, %d events", err, got.events.len())
	}
}

// golden returns a golden file. If it is missing and HIGHWATER_WRITE_GOLDEN is set, it is created from fresh. An
// existing file is never overwritten.
func golden(t *testing.T, path string, fresh []byte) []byte {
	t.Helper()
	if os.Getenv("HIGHWATER_WRITE_GOLDEN") == "1" {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err == nil {
			_, err = f.Write(fresh)
			closeErr := f.Close()
			if err == nil {
				err = closeErr
			}
		}
		if err != nil && !os.IsExist(err) {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
