package history

import (
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestRisingAllowsLostLeasesButNoRepeatedNumber(t *testing.T) {
	grant := func(holder string, token lease.Token, invoke, end int64) Record {
		return Record{Op: OpAcquire, Name: "r", Holder: holder, Token: token, Invoke: invoke, Return: end, Outcome: OK}
	}
	next := func(key string, first, last lease.Token, invoke int64) Record {
		return Record{Op: OpNext, Key: key, First: first, Last: last, Invoke: invoke, Return: invoke + 1, Outcome: OK}
	}
	for name, c := range map[string]struct {
		records []Record
		want    string
	}{
		"a second holder":         {[]Record{grant("a", 5, 0, 1), grant("b", 9, 2, 3)}, ""},
		"a replayed grant":        {[]Record{grant("a", 5, 0, 1), grant("b", 9, 2, 3), grant("a", 5, 4, 5)}, ""},
		"a forgotten key":         {[]Record{next("k", 1, 2, 0), next("k", 8, 9, 2)}, ""},
		"a lower token":           {[]Record{grant("a", 5, 0, 1), grant("b", 4, 2, 3)}, "I1"},
		"a token for a waiter":    {[]Record{grant("a", 5, 1, 2), grant("b", 5, 0, 3)}, "I1"},
		"overlapping value range": {[]Record{next("", 1, 3, 0), next("", 3, 4, 2)}, "I8"},
	} {
		got := ""
		if found := CheckRising(c.records); len(found) > 0 {
			got = found[0].Invariant
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestExpiryExcusesOnlyTheGivenOutages(t *testing.T) {
	records := []Record{
		{Op: OpAcquire, Name: "r", Holder: "a", Token: 5, TTLMs: 1000, Return: 1, Outcome: OK},
		{
			Op: OpAcquire, Name: "r", Holder: "b", Invoke: nanos(1300), Return: nanos(1301), Outcome: Refused,
			Code: lease.CodeLeaseHeld, HeldHolder: "a", HeldToken: 5,
		},
	}
	for outage, want := range map[int64]int{200: 1, 400: 0} {
		if got := CheckExpiry(records, time.Millisecond, Outages{{nanos(100), nanos(100 + outage)}}); len(got) != want {
			t.Errorf("after an outage of %d ms: %v", outage, got)
		}
	}
}
