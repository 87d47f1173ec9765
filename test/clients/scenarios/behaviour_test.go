package scenarios

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// TestClientsAndKitsBehaveAlike runs the scenarios that need no network fault. They keep the testing kits from
// drifting from the real clients.
func TestClientsAndKitsBehaveAlike(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(d driver) {
		for name, scenario := range map[string]func(driver){
			"get follows the holder":            getFollowsTheHolder,
			"a refusal names the holder":        refusalNamesTheHolder,
			"an unlimited wait is granted":      unlimitedWaitIsGranted,
			"a rival takes over":                rivalTakesOver,
			"a pool grants its lowest slot":     poolGrantsItsLowestSlot,
			"a slot is an ordinary lease":       slotIsAnOrdinaryLease,
			"a minimum hold outlasts its lease": minHoldOutlastsItsLease,
			"a waiter follows a minimum hold":   waiterFollowsAMinHold,
			"ranges do not overlap":             rangesDoNotOverlap,
			"a sequence starts above a value":   sequenceStartsAboveAValue,
			"a live sequence is left alone":     liveSequenceIsLeftAlone,
			"bad input names the field":         badInputNamesTheField,
			"any text gives a name segment":     anyTextGivesASegment,
			"a job replaces its reservation":    jobReplacesItsReservation,
			"a job outlives its reservation":    jobOutlivesItsReservation,
			"a waiter precedes a reserved job":  waiterPrecedesAReservedJob,
			"a hold ends at its limit":          holdEndsAtItsLimit,
			"a run repeats until it succeeds":   runRepeatsUntilItSucceeds,
			"a run shares the records of lock":  runSharesTheRecordsOfLock,
			"a run needs a name and a wait":     runNeedsANameAndAWait,
			"a job names its own minimum hold":  jobNamesItsReservationsMinHold,
		} {
			d.t.Run(name, func(t *testing.T) { scenario(driver{t, d.cluster, d.perform}) })
		}
	})
}

func getFollowsTheHolder(d driver) {
	d.get("free")
	d.start(instruction{ID: "a", Holder: "Zoë", Metadata: []byte(`{"job":7}`)})
	d.get(fmt.Sprintf(`held %d Zoë {"job":7}`, d.granted("a")))
	d.await("leave", "a", "done")
	d.get("free")
}

func refusalNamesTheHolder(d driver) {
	d.start(instruction{ID: "a", Holder: "worker-7"})
	d.granted("a")
	for _, wait := range []int64{0, 100} {
		d.start(instruction{ID: "b", Holder: "worker-7", WaitMS: wait})
		message := d.await("granted", "b", "error lease-held")
		if !strings.Contains(message, d.name()) || !strings.Contains(message, "worker-7") {
			d.t.Errorf("the error does not name the resource and its holder: %s", message)
		}
	}
	d.await("leave", "a", "done")
	d.get("free") // the wait that timed out has left the queue
}

func unlimitedWaitIsGranted(d driver) {
	d.start(instruction{ID: "a"})
	first := d.granted("a")
	d.start(instruction{ID: "b", WaitMS: -1})
	d.start(instruction{ID: "impatient", WaitMS: 1200}) // outlasts a resend of the other wait
	d.await("granted", "impatient", "error lease-held")
	d.await("leave", "a", "done")
	if second := d.granted("b"); second <= first {
		d.t.Errorf("token %d follows %d", second, first)
	}
	d.await("leave", "b", "done")
}

func rivalTakesOver(d driver) {
	d.start(instruction{ID: "a", TTLMS: ttl.Milliseconds()})
	old, rival := d.granted("a"), d.takeOver()
	if rival <= old {
		d.t.Errorf("token %d follows %d", rival, old)
	}
	d.await("lost", "a", "lost")
	if message := d.await("leave", "a", "error lease-lost"); !strings.Contains(message, "revoked") {
		d.t.Errorf("the error does not report the revocation: %s", message)
	}
	d.get(fmt.Sprintf("held %d rival null", rival))
	d.start(instruction{ID: "b", WaitMS: -1})
	d.revoke(d.name())
	d.granted("b")
	d.await("leave", "b", "done")
}

func poolGrantsItsLowestSlot(d driver) {
	for slot, id := range []string{"a", "b"} {
		d.start(instruction{ID: id, Limit: 2})
		d.inSlot(id, slot)
	}
	d.start(instruction{ID: "patient", Limit: 2, WaitMS: -1})
	d.start(instruction{ID: "impatient", Limit: 2, WaitMS: 100})
	if message := d.await("granted", "impatient", "error lease-held"); !strings.Contains(message, "all slots") {
		d.t.Errorf("the error does not say that the pool is full: %s", message)
	}
	d.start(instruction{ID: "larger", Limit: 3}) // the waiter cannot use its slot, and so does not block it
	d.inSlot("larger", 2)
	d.await("leave", "b", "done")
	d.inSlot("patient", 1)
	d.await("leave", "a", "done")
	d.start(instruction{ID: "a", Limit: 3})
	d.inSlot("a", 0)
	for _, id := range []string{"a", "patient", "larger"} {
		d.await("leave", id, "done")
	}
}

func slotIsAnOrdinaryLease(d driver) {
	first, second := d.name()+"/0", d.name()+"/1"
	d.start(instruction{ID: "direct", Name: first})
	d.await("slot", "direct", "slot none "+first)
	d.start(instruction{ID: "a", Limit: 2, TTLMS: ttl.Milliseconds()})
	d.expect(instruction{Op: "get", Name: second}, fmt.Sprintf("held %d a", d.granted("a")))
	d.revoke(second)
	d.await("lost", "a", "lost")
	// Only a renewal under the slot's name learns the reason.
	if message := d.await("leave", "a", "error lease-lost"); !strings.Contains(message, "revoked") {
		d.t.Errorf("the error does not report the revocation: %s", message)
	}
	d.await("leave", "direct", "done")
}

func minHoldOutlastsItsLease(d driver) {
	d.start(instruction{ID: "a", MinHoldMS: 3_600_000})
	d.granted("a")
	d.await("leave", "a", "done")
	d.get("free")
	d.start(instruction{ID: "b"})
	message := d.await("granted", "b", "error lease-held")
	if !strings.Contains(message, "minimum hold") || !strings.Contains(message, "s left)") {
		d.t.Errorf("the error does not give the rest of the minimum hold: %s", message)
	}
	d.revoke(d.name())
	d.start(instruction{ID: "b", MinHoldMS: 3_600_000})
	d.granted("b")
	d.await("leave", "b", "done")
	if d.cluster == nil {
		d.takeOver()
	}
}

func waiterFollowsAMinHold(d driver) {
	const minHold = 300 * time.Millisecond
	began := time.Now()
	d.start(instruction{ID: "a", Limit: 1, MinHoldMS: minHold.Milliseconds()})
	d.inSlot("a", 0)
	d.await("leave", "a", "done")
	d.start(instruction{ID: "b", Limit: 1, WaitMS: -1})
	d.inSlot("b", 0)
	if took := time.Since(began); took < minHold-time.Millisecond { // the cluster counts whole milliseconds
		d.t.Errorf("granted again after %v", took)
	}
	d.await("leave", "b", "done")
}

func rangesDoNotOverlap(d driver) {
	var previous int64
	for _, count := range []int{1, 100, 2} {
		var first, last int64
		fmt.Sscan(d.expect(instruction{Op: "next", Name: d.name(), Count: count}, "values"), &first, &last)
		if first <= previous || last-first+1 != int64(count) {
			d.t.Errorf("%d values after %d: %d to %d", count, previous, first, last)
		}
		previous = last
	}
}

func badInputNamesTheField(d driver) {
	for field, i := range map[string]instruction{
		"resource":  {Name: "a/../b"},
		"ttl":       {TTLMS: 5},
		"limit":     {Limit: 1025},
		"507":       {Limit: 1, Name: strings.Repeat("x", 508)},
		"min":       {MinHoldMS: 86_400_001},
		"max":       {MaxHoldMS: -1},
		"replacing": {Token: -1},
		"combined":  {Token: 1, Limit: 2},
		"holder":    {Holder: strings.Repeat("x", 257)},
		"metadata":  {Metadata: fmt.Appendf(nil, `{"text":"%s"}`, strings.Repeat("x", 4096))},
	} {
		i.ID = "a"
		d.start(i)
		if message := d.await("granted", "a", "error bad-request"); !strings.Contains(strings.ToLower(message), field) {
			d.t.Errorf("the error does not name %s: %s", field, message)
		}
	}
}

func anyTextGivesASegment(d driver) {
	file, err := os.ReadFile(testkit.Path("clients/testdata/segments.json"))
	must(d.t, err)
	var vectors []struct{ Text, Segment string }
	must(d.t, json.Unmarshal(file, &vectors))
	for _, v := range vectors {
		if got := d.expect(instruction{Op: "segment", Name: v.Text}, "segment"); got != v.Segment {
			d.t.Errorf("%q gives %q, want %q", v.Text, got, v.Segment)
		}
		d.start(instruction{ID: "a", Name: d.name() + "/" + v.Segment})
		d.granted("a")
		d.await("leave", "a", "done")
	}
}
