package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/highwater/highwater/cluster/internal/nodetest"
)

// unlisted creates the log that a crash leaves between sealing a segment and updating the segment list. It has entries
// 1 to 10 in one append, and 11 to 40 in another. It returns the directory, the segment's file, and where the second
// append begins and ends.
func unlisted(t *testing.T) (dir, file string, begin, end int) {
	t.Helper()
	dir = t.TempDir()
	info := types.SegmentInfo{ID: 1, BaseIndex: 1, MinIndex: 1, SizeLimit: smallSegment, Codec: wal.CodecBinaryV1, CreateTime: time.Now()}
	meta := &metadb.BoltMetaDB{}
	if _, err := meta.Load(dir); err != nil {
		t.Fatal(err)
	}
	if err := meta.CommitState(types.PersistentState{NextSegmentID: 2, Segments: []types.SegmentInfo{info}}); err != nil {
		t.Fatal(err)
	}
	meta.Close()
	w, err := segment.NewFiler(dir, walfs.New()).Create(info)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	file = filepath.Join(dir, segment.FileName(info))
	written := func() int {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return (len(bytes.TrimRight(b, "\x00")) + 7) / 8 * 8
	}
	for _, last := range []uint64{10, 40} {
		var entries []types.LogEntry
		for i := w.LastIndex() + 1; i <= last; i++ {
			var buf bytes.Buffer
			if err := (&wal.BinaryCodec{}).Encode(entry(i, 1), &buf); err != nil {
				t.Fatal(err)
			}
			entries = append(entries, types.LogEntry{Index: i, Data: buf.Bytes()})
		}
		begin = end
		if err := w.Append(entries); err != nil {
			t.Fatal(err)
		}
		end = written()
	}
	if sealed, _, err := w.Sealed(); !sealed || err != nil {
		t.Fatalf("sealed: %t, %v", sealed, err)
	}
	return dir, file, begin, end
}

// openTail opens a log that has entries 1 to last, appends to it, and opens it
// again, twice over.
func openTail(dir string, last uint64) error {
	for round := uint64(2); round < 4; round++ {
		if err := repairTail(dir, smallSegment, 0); err != nil {
			return err
		}
		log, err := wal.Open(dir, wal.WithSegmentSize(smallSegment), wal.WithLogger(hclog.NewNullLogger()))
		if err != nil {
			return err
		}
		defer log.Close()
		if got, err := log.LastIndex(); err != nil || got != last {
			return fmt.Errorf("round %d: last entry is %d, %v; want %d", round, got, err, last)
		}
		for i := uint64(1); i <= last; i++ {
			var e raft.Log
			if err := log.GetLog(i, &e); err != nil || !bytes.Equal(e.Data, entry(i, 1).Data) {
				return fmt.Errorf("round %d: entry %d: %w", round, i, err)
			}
		}
		// One small append, so that a torn one is only partly written over, and
		// one that fills the segment.
		for _, n := range []uint64{1, 30} {
			var entries []*raft.Log
			for i := last + 1; i <= last+n; i++ {
				entries = append(entries, entry(i, round))
			}
			if err := log.StoreLogs(entries); err != nil {
				return fmt.Errorf("round %d: append: %w", round, err)
			}
			last += n
		}
		log.Close()
	}
	return nil
}

func TestSealedSegmentThatTheListCallsOpen(t *testing.T) {
	dir, _, _, _ := unlisted(t)
	// Without the repair, raft-wal would never append again.
	log, err := wal.Open(dir, wal.WithSegmentSize(smallSegment), wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		t.Fatal(err)
	}
	if err := log.StoreLog(entry(41, 1)); err == nil {
		t.Error("raft-wal can do without repairTail now")
	}
	log.Close()
	if err := openTail(dir, 40); err != nil {
		t.Fatal(err)
	}
}

// TestTornSealingAppend truncates the append that seals a segment at every frame alignment, and drops each of its
// sectors in turn. Its entries were never acknowledged, so they are discarded. Earlier ones stay, and the log
// continues.
func TestTornSealingAppend(t *testing.T) {
	dir, file, begin, end := unlisted(t)
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	try := func(name string, from, to int, last uint64, flip ...int) {
		t.Helper()
		torn := bytes.Clone(whole)
		clear(torn[from:to])
		for _, at := range flip {
			torn[at] ^= 1
		}
		copied := t.TempDir()
		if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(copied, filepath.Base(file)), torn, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := openTail(copied, last); err != nil {
			t.Errorf("%s at %d to %d of %d to %d: %v", name, from, to, begin, end, err)
		}
	}
	step := 8
	if os.Getenv("HIGHWATER_SOAK") == "" {
		step = 8 * 37
	}
	for cut := begin; cut < end; cut += step {
		try("cut", cut, len(whole), 10)
	}
	try("the commit is lost", end-8, len(whole), 10)
	try("the index and the commit are lost", end-8-40*4-8, len(whole), 10)
	for sector := begin / 512 * 512; sector < end; sector += 512 {
		if sector >= begin {
			try("lost sector", sector, min(sector+512, len(whole)), 10)
		}
	}
	try("nothing is lost", len(whole), len(whole), 40)
}

// An append that others follow was complete, so corruption in it must not be treated as a torn write.
func TestCorruptAppendIsRefused(t *testing.T) {
	for _, follows := range []string{"entries", "a torn append"} {
		t.Run(follows, func(t *testing.T) {
			dir, file, begin, end := unlisted(t)
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			b[100] ^= 1 // in an entry of the first append
			if follows == "entries" {
				clear(b[begin+1000:])
			} else {
				b[end-20] ^= 1
			}
			if err := os.WriteFile(file, b, 0o600); err != nil {
				t.Fatal(err)
			}
			nodetest.WantError(t, repairTail(dir, smallSegment, 0), file, fmt.Sprint(begin-8), "is corrupt")
			if after, err := os.ReadFile(file); err != nil || !bytes.Equal(after, b) {
				t.Error("the file was changed")
			}
		})
	}
}

func TestTornFirstAppend(t *testing.T) {
	dir, file, begin, _ := unlisted(t)
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	clear(whole[begin-8:])
	if err := os.WriteFile(file, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := repairTail(dir, smallSegment, 0); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(file); err != nil || strings.Trim(string(b), "\x00") != "" || len(b) != len(whole) {
		t.Fatalf("%d bytes, %v; want %d zeros", len(b), err, len(whole))
	}
	if err := openTail(dir, 0); err != nil {
		t.Fatal(err)
	}
}

// The repair leaves a cleanly closed log unchanged.
func TestRepairTouchesNothingElse(t *testing.T) {
	st := openTestStore(t, t.TempDir(), WAL)
	appendEntries(t, st.Log, 1, 5, 1)
	appendEntries(t, st.Log, 6, 9, 1)
	st.Close()
	dir := filepath.Join(st.dir, walDir)
	read := func() map[string]string {
		files := map[string]string{}
		paths, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
		for _, path := range paths {
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			files[path] = string(b)
		}
		if len(files) == 0 {
			t.Fatal("no segments")
		}
		return files
	}
	before := read()
	if err := repairTail(dir, smallSegment, 0); err != nil {
		t.Fatal(err)
	}
	after := read()
	if len(after) != len(before) {
		t.Fatalf("%d segments, were %d", len(after), len(before))
	}
	for path, b := range before {
		if after[path] != b {
			t.Errorf("%s has changed", path)
		}
	}
	if err := repairTail(t.TempDir(), smallSegment, 0); err != nil {
		t.Errorf("no log yet: %v", err)
	}
}

// A corrupt frame is not the end of the log: what was acknowledged follows it.
func TestCorruptFrameIsNotTheEnd(t *testing.T) {
	for _, damage := range []struct {
		name string
		byte int64 // of the frame's header
	}{{"kind", 0}, {"length", 5}, {"length beyond the file", 7}} {
		t.Run(damage.name, func(t *testing.T) {
			st := openTestStore(t, t.TempDir(), WAL)
			markBootstrapped(t, st)
			for i := uint64(1); i <= 20; i++ {
				appendEntries(t, st.Log, i, i, 1)
			}
			st.Close()
			files, _ := filepath.Glob(filepath.Join(st.dir, walDir, "*.wal"))
			content, err := os.ReadFile(files[0])
			if err != nil {
				t.Fatal(err)
			}
			// The entry's frame begins right behind the commit of the one before.
			at := int64(bytes.Index(content, entry(7, 1).Data)) &^ (walFrame - 1)
			for content[at] != segment.FrameEntry || binary.LittleEndian.Uint32(content[at+4:]) < 100 || binary.LittleEndian.Uint32(content[at+4:]) > 200 {
				at -= walFrame
			}
			content[at+damage.byte] ^= 0xff
			if err := os.WriteFile(files[0], content, 0o600); err != nil {
				t.Fatal(err)
			}
			_, err = openSmall(st.dir, WAL)
			nodetest.WantError(t, err, "corrupt", "--join")
		})
	}
}
