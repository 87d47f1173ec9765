package gate

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp/internal/store"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// A request that times out has waited through several evictions.
const testDrain, testQuarantine = 5 * idleTime, time.Minute

// testSet is a Set whose helpers use the resource "a".
type testSet struct {
	*Set
	t *testing.T
}

// withSet runs a test in simulated time.
func withSet(t *testing.T, test func(*testing.T, testSet)) {
	synctest.Test(t, func(t *testing.T) {
		st, err := store.Open(filepath.Join(t.TempDir(), "state"))
		testkit.Must(t, err)
		defer st.Close()
		s, err := NewSet(st, testDrain, testQuarantine, overload.New(overload.Config{Logger: hclog.NewNullLogger()}))
		testkit.Must(t, err)
		defer s.Close()
		test(t, testSet{s, t})
	})
}

func token(number int64) fence.Token { return fence.Token{Resource: "a", Number: number} }

func (s testSet) enter(number int64) Ticket {
	s.t.Helper()
	ticket, err := s.Enter(s.t.Context(), token(number))
	if err != nil {
		s.t.Fatalf("Enter(%d) = %v, want a ticket", number, err)
	}
	return ticket
}

func (s testSet) wantRefusal(number int64, want lease.Code) {
	s.t.Helper()
	_, err := s.Enter(s.t.Context(), token(number))
	if refusal, ok := errors.AsType[*lease.Error](err); !ok || refusal.Code != want {
		s.t.Fatalf("Enter(%d) = %v, want %s", number, err, want)
	}
}

// wantRecorded checks which token a restart would quarantine. Zero means none.
func (s testSet) wantRecorded(want int64) {
	s.t.Helper()
	var got int64
	if err := s.store.EachInFlight(func(_ string, number int64) { got = number }); err != nil || got != want {
		s.t.Fatalf("the store has token %d in flight, %v; want %d", got, err, want)
	}
}

func (s testSet) wantMark(resource string, want int64) {
	s.t.Helper()
	if got, err := s.Mark(resource); err != nil || got.Number != want {
		s.t.Fatalf("Mark(%q) = %d, %v; want %d", resource, got.Number, err, want)
	}
}

func TestLargerTokenWaitsForEveryOlderRequest(t *testing.T) {
	withSet(t, func(t *testing.T, s testSet) {
		first, second := s.enter(1), s.enter(1)
		s.wantRefusal(2, lease.CodeDraining)
		first.Finish(true)
		time.Sleep(testQuarantine)
		s.wantRefusal(2, lease.CodeDraining)
		if second.Aborted.Err() == nil {
			t.Error("the remaining request still runs after blocking for a quarantine, want it aborted")
		}
		second.Finish(true)
		time.Sleep(testDrain)
		s.wantRecorded(0)
		s.enter(2)
	})
}

func TestQuarantineOutlastsEvictionAndSparesItsToken(t *testing.T) {
	withSet(t, func(t *testing.T, s testSet) {
		s.enter(1).Finish(false)
		s.enter(1).Finish(true)
		time.Sleep(testDrain)
		s.wantRecorded(1)
		s.wantRefusal(2, lease.CodeDraining)
		time.Sleep(testQuarantine)
		s.enter(2)
	})
}

func TestStoreRecordsEveryRequestInFlight(t *testing.T) {
	withSet(t, func(t *testing.T, s testSet) {
		testkit.Must(t, s.Seal(t.Context(), token(1), testDrain))
		s.wantRecorded(0)
		for range 2 {
			ticket := s.enter(1)
			// The gate became busy after it was selected for eviction.
			testkit.Must(t, s.clearRecords([]string{"a"}, func(*gate) bool { return false }))
			s.wantRecorded(1)
			ticket.Finish(true)
			testkit.Must(t, s.evict(0))
			s.wantRecorded(0)
		}
	})
}

// Two gates for one resource would admit their tokens independently.
func TestGateIsEvictedOnlyWithoutReferences(t *testing.T) {
	withSet(t, func(t *testing.T, s testSet) {
		g, unlock := s.lock("a")
		if err := s.evict(0); err != nil || s.gates["a"] != g {
			t.Errorf("evict() = %v and left %d gates, want the locked one", err, len(s.gates))
		}
		unlock()
		if err := s.evict(0); err != nil || len(s.gates) != 0 {
			t.Errorf("evict() = %v and left %d gates, want 0", err, len(s.gates))
		}
	})
}

func TestRaiseAndLowerChangeOnlyTheNamedMark(t *testing.T) {
	withSet(t, func(t *testing.T, s testSet) {
		s.enter(1) // older than the lowered mark, so it is no obstacle
		for resource, to := range map[string]int64{"": 50, "a": 90} {
			_, _, err := s.Raise(resource, to)
			testkit.Must(t, err)
		}
		for _, c := range []struct {
			from fence.NamedMark
			a, b int64
		}{
			{fence.NamedMark{Resource: "a", Token: 80}, 90, 50},
			{fence.NamedMark{Token: 50}, 90, 10},
			{fence.NamedMark{Resource: "a", Token: 90}, 10, 10},
		} {
			_, err := s.Lower(c.from, 10)
			testkit.Must(t, err)
			s.wantMark("a", c.a)
			s.wantMark("b", c.b)
		}
	})
}

func TestFailedStoreAdmitsAndChangesNothing(t *testing.T) {
	withSet(t, func(t *testing.T, s testSet) {
		ticket := s.enter(5)
		testkit.Must(t, s.store.Close())
		s.wantRefusal(6, lease.CodeInternal)
		ticket.Finish(true)
		errs := map[string]error{"Check": s.Check(token(6))}
		_, _, errs["Raise"] = s.Raise("a", 9)
		_, errs["Lower"] = s.Lower(fence.NamedMark{Resource: "a", Token: 5}, 2)
		_, errs["NewSet"] = NewSet(s.store, testDrain, testQuarantine, s.limits)
		errs["Close"] = s.Close()
		for call, err := range errs {
			if err == nil {
				t.Errorf("%s succeeded with a closed store, want an error", call)
			}
		}
	})
}

// If it counted as zero, any token would overwrite it.
func TestCorruptMarkIsNotTakenForZero(t *testing.T) {
	withSet(t, func(t *testing.T, s testSet) {
		testkit.Must(t, s.store.Put("a", fence.Mark{Number: 9, Holder: "the holder"}, 0))
		data, err := os.ReadFile(s.store.Path())
		testkit.Must(t, err)
		file, err := os.OpenFile(s.store.Path(), os.O_WRONLY, 0)
		testkit.Must(t, err)
		_, err = file.WriteAt([]byte("X"), int64(bytes.Index(data, []byte("the holder"))))
		testkit.Must(t, errors.Join(err, file.Close()))

		s.wantRefusal(1, lease.CodeInternal)
		if _, _, err := s.Raise("a", 2); err == nil {
			t.Error("Raise succeeded, want an error")
		}
		if _, err := s.Lower(fence.NamedMark{Resource: "a"}, 2); err == nil {
			t.Error("Lower succeeded, want an error")
		}
	})
}

// A quarantine can end while the larger token's mark is being saved, after admit has decided to wait.
func TestWaitForAnEndedQuarantineReturnsAtOnce(t *testing.T) {
	withSet(t, func(t *testing.T, s testSet) {
		s.enter(50).Finish(false)
		g, unlock := s.lock("a")
		defer unlock()
		g.quarantineEnd = time.Now()
		if err := s.wait(t.Context(), g, time.After(time.Second)); err != nil {
			t.Errorf("wait = %v, want nil", err)
		}
	})
}
