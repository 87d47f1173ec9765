package fsm

import (
	"testing"

	"github.com/highwater/highwater/lease"
)

// The prefix is what keeps a subscriber within its permissions.
func TestEventsObeyPrefixAndPosition(t *testing.T) {
	l := newLog(t, 0)
	l.at(0, acquire("a/1", 1000), acquire("b/1", 1000), acquire("a/2", 1000))
	at := func(n uint32) lease.EventID { return lease.EventID{Index: l.index, N: n} }
	for _, c := range []struct {
		query  Events
		events int
		next   lease.EventID
	}{
		{Events{Prefix: "b/", Limit: 9}, 1, at(3)},
		{Events{Limit: 2}, 2, at(2)},
		{Events{After: lease.EventID{Index: 99}, Limit: 9}, 0, lease.EventID{Index: 99}},
	} {
		if a := l.Query(c.query); len(a.Events) != c.events || a.Next != c.next {
			t.Errorf("%+v returned %d events up to %v, want %d up to %v", c.query, len(a.Events), a.Next, c.events, c.next)
		}
	}
}

func TestDroppedEventsAreReportedAndTheNewestIsKept(t *testing.T) {
	l := newTenantLog(t)
	l.at(0, acquire("a", 1000), SetBudget{1}, Revoke{Resource: "a"})
	want := lease.EventID{Index: l.index, N: 2}
	if err := l.Query(Events{Limit: 9}).Err; err == nil || err.Code != lease.CodeEventsGone || err.Oldest != want {
		t.Errorf("Events from the start = %#v, want events-gone before %v", err, want)
	}
}
