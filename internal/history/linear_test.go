package history

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/lease"
)

// Responses that no order explains are found, whatever their times.
func TestNonlinearizableHistoryIsFound(t *testing.T) {
	grant := func(client string, token lease.Token, invoke, ret int64) Record {
		return Record{Client: client, Op: OpAcquire, Name: "r", Holder: client + "-" + token.String(), Token: token, TTLMs: 1, RemainingMs: 1,
			Invoke: invoke * ms, Return: ret * ms, Status: 201, Outcome: OK}
	}
	release := Record{Client: "a", Op: OpRelease, Name: "r", Token: 5, Invoke: 20 * ms, Return: 30 * ms, Status: 200, Outcome: OK}
	get := func(token lease.Token, invoke, ret int64) Record {
		return Record{Client: "c", Op: OpGet, Name: "r", Token: token, Holder: "a-5", TTLMs: 1, RemainingMs: 1,
			Invoke: invoke * ms, Return: ret * ms, Status: 200, Outcome: OK}
	}
	free := Record{Client: "b", Op: OpGet, Name: "r", Invoke: 40 * ms, Return: 50 * ms, Status: 404, Outcome: Refused, Code: lease.CodeNotHeld}
	for name, c := range map[string]struct {
		records []Record
		broken  bool
	}{
		"read before the release":           {[]Record{grant("a", 5, 0, 10), get(5, 12, 19), release}, false},
		"read beside the release":           {[]Record{grant("a", 5, 0, 10), release, get(5, 12, 60)}, false},
		"read after the release":            {[]Record{grant("a", 5, 0, 10), release, get(5, 31, 60)}, true},
		"read after it was seen to be free": {[]Record{grant("a", 5, 0, 10), free, get(5, 51, 60)}, true},
		"a smaller token follows":           {[]Record{grant("a", 5, 0, 10), grant("b", 4, 11, 20)}, true},
		"a smaller token beside":            {[]Record{grant("a", 5, 0, 10), grant("b", 4, 1, 20)}, false},
	} {
		var f findings
		checkLinear(buildIndex(c.records, &findings{}), &f)
		if got := slices.ContainsFunc(f.violations, func(v Violation) bool { return v.Invariant == "linearizable" }); got != c.broken {
			t.Errorf("%s: broken %t, want %t: %v", name, got, c.broken, f.violations)
		}
	}
}
