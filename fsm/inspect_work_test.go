package fsm

import (
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestRecordsAreNotCountedAsWork(t *testing.T) {
	const described = `{"record":{"job":"job","label":"l","purpose":"p","removal":"r"}}`
	m := inspected(t,
		Acquire{Resources: []string{"job/.done/today"}, Holder: "h", LockDelay: 60_000},
		Acquire{Resources: []string{"job/.marker"}, Holder: "h", Metadata: []byte(described), LockDelay: 60_000},
		Acquire{Resources: []string{"job/.done/own"}, Holder: "h", Metadata: []byte(`{"record":1}`)},
		Acquire{Resources: []string{"a", "b", "job/.done/other"}, Holder: "h"},
	).(inspector).m
	if resources, longest := m.HeldForWork(); resources != 3 || longest != 24*time.Hour {
		t.Errorf("HeldForWork = %d, %v; want 3, 24h", resources, longest)
	}
	wantRestored := func(when string, want int) {
		t.Helper()
		if got := m.Inspect().Totals().Restored; got != want {
			t.Errorf("%s, Totals has %d restored leases, want %d", when, got, want)
		}
	}
	apply := func(c Command) {
		t.Helper()
		s := m.state
		if out, err := s.Apply(s.index+1, 1, entryOf(1, s.now, 1_700_000_000_000, c)); err != nil || out.Results[0].Err != nil {
			t.Fatalf("%+v: %v %+v", c, err, out.Results)
		}
	}
	restore := func(id byte) {
		apply(Stage{Restore: lease.RequestID{id}})
		apply(Restore{Restore: lease.RequestID{id}, Chunks: 1, Generation: lease.Generation{id}})
	}
	wantRestored("before a restore", 0)
	apply(RaiseLevel{LevelRestored})
	restore(7)
	apply(Acquire{Resources: []string{"new"}, Holder: "h", TTL: 60_000, Request: lease.RequestID{9}})
	wantRestored("after a restore", 2)
	apply(Revoke{Resource: "a"})
	wantRestored("after a revocation", 1)
	restore(8)
	wantRestored("after another restore", 2)
}
