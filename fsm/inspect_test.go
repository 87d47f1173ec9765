package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/inspect"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// inspected applies one command per second, and returns a view of the result.
func inspected(t *testing.T, commands ...Command) inspect.State {
	t.Helper()
	s := filled(t, 0)
	for i, c := range commands {
		if a, ok := c.(Acquire); ok {
			a.TTL, a.Request = lease.MaxTTL.Milliseconds(), lease.RequestID{byte(i), byte(i >> 8), 1}
			c = a
		}
		out, err := s.Apply(s.index+1, 1, entryOf(1, int64(s.index)*1000, 1_700_000_000_000, c))
		if err != nil || out.Results[0].Err != nil {
			t.Fatalf("%+v: %v %+v", c, err, out.Results)
		}
	}
	return (&Machine{state: s}).Inspect()
}

func TestSearchIsBoundedAndResumes(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Parallel()
	const total = inspect.MaxScan + 1000
	view := (&Machine{state: filled(t, total)}).Inspect()
	if found, next := view.Search(lease.Page{Limit: 10}, "nobody"); len(found) != 0 || next == "" {
		t.Errorf("a search without matches returned %d leases and next %q", len(found), next)
	}
	for _, c := range []struct {
		text        string
		limit, want int
	}{{"KER-007", 7, total / 1000}, {"worker-007", 1000, total / 1000}, {"example", 1000, total}} {
		n, last := 0, ""
		for p, more := (lease.Page{Limit: c.limit}), true; more; more = p.After != "" {
			var found []lease.Lease
			found, p.After = view.Search(p, c.text)
			for _, l := range found {
				if l.Resource <= last || len(found) > c.limit {
					t.Fatalf("%+v: %s follows %s on a page of %d", c, l.Resource, last, len(found))
				}
				n, last = n+1, l.Resource
			}
		}
		if n != c.want {
			t.Errorf("%+v: found %d", c, n)
		}
	}
	if got := view.Prefixes("invoices/", 10); got.Leases != total || !got.Truncated {
		t.Errorf("prefixes of a flat namespace: %+v", got)
	}
}

func TestPrefixesGroupBySegment(t *testing.T) {
	names := []string{"a", "a-b", "a/1", "a/b/1", "a/b/😀", "a0", "b/1", "é/1"}
	view := inspected(t, Acquire{Resources: names, Holder: "h"})
	for prefix, want := range map[string]string{
		"": "{8 [{a/ 3} {b/ 1}] true}", "a": "{6 [{a/ 3}] false}", "a/": "{3 [{a/b/ 2}] false}", "c": "{0 [] false}",
	} {
		got := view.Prefixes(prefix, 2)
		if fmt.Sprint(got) != want {
			t.Errorf("%q: got %v, want %s", prefix, got, want)
		}
		if found, _ := view.Search(lease.Page{Prefix: prefix, Limit: 10}, "h"); len(found) != got.Leases {
			t.Errorf("%q: a search found %v", prefix, found)
		}
	}
}

func TestContendedRanksVisibleQueues(t *testing.T) {
	commands := []Command{Acquire{Resources: []string{"a", "b", "c", "x"}, Holder: "h"}}
	for _, name := range "xxxxabbccc" {
		commands = append(commands, Acquire{Resources: []string{string(name)}, Holder: "w", Wait: 60_000, Node: "n1"})
	}
	got := inspected(t, commands...).Contended(2, func(name string) bool { return name != "x" })
	if want := "[{c h false 3 2000} {b h false 2 4000}]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestHistoryListsGrantsNewestFirst(t *testing.T) {
	var commands []Command
	for i := range 2 * scanStep {
		names := []string{"other"}
		if i%scanStep == 0 {
			names = append(names, "a")
		}
		commands = append(commands, Acquire{Resources: names, Holder: fmt.Sprint(i / scanStep)},
			Release{Resource: "other", Token: 1<<40 + 1 + lease.Token(i)})
	}
	view := inspected(t, append(commands, Acquire{Resources: []string{"a"}, Holder: "2"})...)
	want := []string{"2 current []", "1 released []", "0 released []"}
	for limit := 1; limit <= 4; limit++ {
		var got []string
		for _, g := range view.History("a", limit) {
			got = append(got, fmt.Sprintf("%s %s %v", g.Holder, g.State, g.Resources))
		}
		if !slices.Equal(got, want[:min(limit, len(want))]) {
			t.Errorf("limit %d: got %q", limit, got)
		}
	}
}

func TestTakenAddsUpALeaseItsHoldAndItsDelay(t *testing.T) {
	const first, day = 1<<40 + 1, 86_400_000
	view := inspected(t, RaiseLevel{levelPools},
		Acquire{Resources: []string{"both"}, Holder: "h", LockDelay: 60_000, MinHold: 10_000},
		Acquire{Resources: []string{"delayed"}, Holder: "h", LockDelay: 60_000},
		Revoke{Resource: "delayed"},
		Acquire{Resources: []string{"held"}, Holder: "h", LockDelay: 60_000, MinHold: 10_000},
		Release{Resource: "held", Token: first + 2})
	for resource, want := range map[string]inspect.Taken{
		"both":    {Token: first, RemainingMS: day - 4000 + 60_000, MinHoldMS: 6000, LockDelayMS: 60_000},
		"delayed": {Token: first + 1, RemainingMS: 58_000, LockDelayMS: 58_000},
		"held":    {Token: first + 2, RemainingMS: 9000, MinHoldMS: 9000},
		"free":    {},
	} {
		if got := view.Taken(resource, time.UnixMilli(1_700_000_004_000)); got != want {
			t.Errorf("Taken(%q) = %+v, want %+v", resource, got, want)
		}
	}
}

func TestSlotHistoryListsOnlyVisibleSlots(t *testing.T) {
	var commands []Command
	for i, name := range []string{"p/0", "p/1", "p/2", "p/3", "p/x", "p/0/1", "xp/0", "p"} {
		commands = append(commands, Acquire{Resources: []string{fmt.Sprint("other", i), name}, Holder: "h"}, Revoke{Resource: name})
	}
	var got []string
	for _, g := range inspected(t, commands...).SlotHistory("p", 2, func(name string) bool { return name != "p/2" }) {
		got = append(got, g.Resources...)
	}
	if want := []string{"p/3", "p/1"}; !slices.Equal(got, want) {
		t.Errorf("SlotHistory has the resources %q, want %q", got, want)
	}
}

// BenchmarkInspect measures the console's most expensive requests with 1,000,000 leases.
func BenchmarkInspect(b *testing.B) {
	view := (&Machine{state: filled(b, million)}).Inspect()
	b.Run("search", func(b *testing.B) {
		for b.Loop() {
			view.Search(lease.Page{Limit: 25}, "nobody")
		}
	})
	b.Run("prefixes", func(b *testing.B) {
		for b.Loop() {
			view.Prefixes("invoices/", 50)
		}
	})
}
