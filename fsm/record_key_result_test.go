package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/highwater/highwater/lease"
)

// mixedBatch has every kind of result when it runs on a new state with floor 1000.
var mixedBatch = Batch{Key: textKey("k"), Commands: []Command{
	acquire("a", 9000), acquire("b", 9000), acquire("a", 9000), acquire("b", 9000), acquire("", 9000),
	Next{Sequence: "s", Count: lease.MaxCount}, Next{Sequence: "t", Count: 1},
	Renew{Resource: "a", Token: 1001}, Release{Resource: "a", Token: 1001}, acquire("a", 9000),
}}

func TestBatchReplaysAlikeAtEveryFeatureLevel(t *testing.T) {
	replay := func(stored, retried int) Result {
		l := newLog(t, 1000)
		l.limits.history = 0 // the names of ended leases must come from the retry
		l.at(0, RaiseLevel{stored}, mixedBatch, RaiseLevel{retried})
		var err error
		if l.State, err = ReadSnapshot(bytes.NewReader(bytesOf(t, l.State))); err != nil {
			t.Fatal(err)
		}
		return l.ok(500, mixedBatch)
	}
	want := replay(1, 1)
	for _, stored := range []int{1, LevelTenants} {
		if got := replay(stored, LevelTenants); !got.Replayed || !reflect.DeepEqual(got, want) {
			t.Errorf("stored at level %d: got %+v, want %+v", stored, got, want)
		}
	}
}

func TestBatchStoresAboutOneBytePerGrantOrRelease(t *testing.T) {
	l := newTenantLog(t)
	commands := churn(l.State, false)
	l.ok(0, Batch{Commands: commands, Key: textKey("k")})
	if got := l.usage.total.Responses; got > len(commands)+8 {
		t.Errorf("%d operations store %d bytes", len(commands), got)
	}
}

func TestKeysAreOrderedByOwnerThenText(t *testing.T) {
	want := [][2]string{{"", "z"}, {"a", "\x00\x00b"}, {"a", "bc"}, {"a\x00", "\x00b"}, {"a\x00\x00", "b"}, {"ab", "c"}}
	var table keyTable
	for _, name := range want {
		table.set(&keyRecord{owner: name[0], text: name[1]})
	}
	var got [][2]string
	for k := range keysIn(table.byName.MapView) {
		got = append(got, [2]string{k.owner, k.text})
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzCompactBatch(f *testing.F) {
	out, err := New().Apply(1, 1, entryOf(1, 0, 0, SetFloor{Floor: 1000}, mixedBatch))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(storedResult(out.Results[1], LevelTenants)[1:])
	f.Fuzz(func(t *testing.T, body string) {
		stored := fmt.Sprintf("%c%s", resultCompactBatch, body)
		first, err := decodeStoredResult(stored, LevelTenants, 0, mixedBatch.nameAt)
		if err != nil {
			return
		}
		if again := storedResult(first, LevelTenants); again != stored {
			t.Errorf("%x is read as %x", stored, again)
		}
	})
}
