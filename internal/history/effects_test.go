package history

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/lease"
)

func TestLostLeaseCountsForTheFaultThatCausedIt(t *testing.T) {
	kept, lost := holdOf(4, 0, 20_000), holdOf(5, 0, 9000)
	lost.Code = lease.CodeLeaseLost
	isolated := lost
	isolated.Isolated = true
	fault := func(from, to int64) Record { return during(from, to, Record{Op: OpFault}) }
	long, recovering := fault(6000, 12_000), fault(6000, 6100)
	recovering.RecoveryMs = 4000
	for name, c := range map[string]struct {
		records []Record
		want    []Effect
	}{
		"no holder":           {[]Record{long}, []Effect{{}}},
		"kept and lost":       {[]Record{kept, lost, long}, []Effect{{Held: 2, Lost: 1}}},
		"during the recovery": {[]Record{lost, recovering}, []Effect{{Held: 1, Lost: 1}}},
		"just after":          {[]Record{lost, fault(6000, 8800)}, []Effect{{Held: 1, Lost: 1}}},
		"long after":          {[]Record{lost, fault(1000, 2000)}, []Effect{{Held: 1}}},
		"the later fault":     {[]Record{lost, fault(7000, 7100), fault(7200, 12_000)}, []Effect{{Held: 1}, {Held: 1, Lost: 1}}},
		"disconnected":        {[]Record{isolated, long}, []Effect{{}}},
		"revoked":             {[]Record{lost, revokeOf(5, 8000), long}, []Effect{{}}},
		"excused":             {[]Record{lost, long, stallOf(8000, 8200)}, []Effect{{Held: 1, Lost: 1, Stalled: true}}},
		"lost before a stall": {[]Record{lost, long, stallOf(11_000, 11_200)}, []Effect{{Held: 1, Lost: 1}}},
		"kept in a stall":     {[]Record{kept, long, stallOf(8000, 8200)}, []Effect{{Held: 1, Stalled: true}}},
		"stall just before":   {[]Record{kept, long, stallOf(5000, 5200)}, []Effect{{Held: 1, Stalled: true}}},
		"stall long before":   {[]Record{kept, long, stallOf(1000, 1200)}, []Effect{{Held: 1}}},
	} {
		if got := Effects(c.records); !slices.Equal(got, c.want) {
			t.Errorf("%s: Effects = %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOutageThatNeverEndsLastsUntilTheLastRequest(t *testing.T) {
	records := []Record{grantOf(5, 999), withOutcome(during(5000, 6000, Record{Op: OpGet}), Refused)}
	if _, longest := FindOutages(records).During(2000*ms, 3000*ms); longest != 5000*ms {
		t.Errorf("the longest outage is %d ms, want 5000 ms", longest/ms)
	}
}

func TestStallExcusesNoOutageThatWouldHaveCostTheLeaseAnyway(t *testing.T) {
	lost := holdOf(5, 0, 9000)
	lost.Code = lease.CodeLeaseLost
	for name, c := range map[string]struct {
		outageUntil int64 // it begins at 7000
		stall       Record
		excused     bool
	}{
		"short stall, long outage":  {12_000, stallOf(8000, 8200), false},
		"long stall, longer outage": {30_000, stallOf(8000, 18_000), false},
		"short stall, short outage": {11_000, stallOf(8000, 8200), true},
		"stall for most of it":      {30_000, stallOf(8000, 28_000), true},
		"stall that led to it":      {12_000, stallOf(5000, 6900), true},
	} {
		fault := during(7000, c.outageUntil, Record{Op: OpFault, Tolerated: true})
		records := []Record{grantOf(6, 6999), lost, c.stall, fault, grantOf(7, c.outageUntil-1)}
		found := Check(records, Rules{Availability: true})
		violated := slices.ContainsFunc(found, func(v Violation) bool { return v.Invariant == "availability" })
		if stalled := Effects(records)[0].Stalled; violated == c.excused || stalled != c.excused {
			t.Errorf("%s: Check found %v and Stalled = %t, want excused = %t", name, found, stalled, c.excused)
		}
	}
}
