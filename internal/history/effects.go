package history

import (
	"slices"

	"github.com/highwater/highwater/lease"
)

// Effect is what one injected fault did to the leases that the Go client was renewing. It leaves out the leases that
// were revoked, or whose client was disconnected.
type Effect struct {
	// Held counts the leases that were live when the fault began, and Lost those that were lost during it.
	Held, Lost int
	// Stalled means that the test machine was paused or overloaded around the time of the fault, and that this stall
	// can explain every lost lease, if any. Held and Lost then prove nothing about the fault.
	Stalled bool
}

// Effects returns the effect of each fault, in the order of the records.
func Effects(records []Record) (all []Effect) {
	x, outages := indexHolds(records), FindOutages(records)
	for _, fault := range x.faults {
		all = append(all, x.effect(fault, outages))
	}
	return all
}

// ExcusedLosses counts the lost leases that the check of availability has not reported as violations, only because the
// test machine was paused or overloaded at the time.
func ExcusedLosses(records []Record) (n int) {
	x, outages := indexHolds(records), FindOutages(records)
	for _, h := range x.holds {
		if x.lostWithoutCause(h) && x.stallExcuses(h, outages) {
			n++
		}
	}
	return n
}

// indexHolds builds an index of only the leases that the Go client renews, and of the events that can end them: faults,
// stalls of the machine, revocations and restores.
func indexHolds(records []Record) *index {
	var relevant []Record
	for _, r := range records {
		if r.Op == OpFault || r.Op == OpHold || r.Op == OpStall || r.Op == OpRevoke || r.Op == OpRestore {
			relevant = append(relevant, r)
		}
	}
	return buildIndex(relevant, &findings{})
}

func (x *index) effect(fault *Record, outages Outages) (e Effect) {
	end := fault.Return + nanos(fault.RecoveryMs)
	next := never // the next fault's start; a loss from then on belongs to a later fault
	for _, other := range x.faults {
		if other.Invoke >= end && other != fault {
			next = min(next, other.Invoke)
		}
	}
	ttl, unexcused := int64(0), false
	for _, h := range x.holds {
		if h.Isolated || h.Return < fault.Invoke || h.LiveFrom > end || x.revokedOrRestored(h, h.Return) {
			continue
		}
		ttl = max(ttl, nanos(h.TTLMs))
		if h.LiveFrom <= fault.Invoke {
			e.Held++
		}
		if h.Code == lease.CodeLeaseLost && h.Return < next && slices.Contains(x.faultsBefore(h), fault) {
			e.Lost++
			unexcused = unexcused || !x.stallExcuses(h, outages)
		}
	}
	e.Stalled = !unexcused && x.stalled(fault.Invoke-ttl, end) > 0
	return e
}
