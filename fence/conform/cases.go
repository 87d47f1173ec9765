package conform

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// The values of Result.Case, and what each expects. They are released, so none may change.
const (
	caseTokensRise        = 1  // The cluster's tokens increase, and are above the mark.
	caseLevel             = 2  // The enforcement level is not "not enforced".
	caseFirstToken        = 3  // A holder's write is accepted.
	caseLargerToken       = 4  // A larger token is accepted and raises the mark.
	caseLateWrite         = 5  // A write with a stale token is rejected, and does not arrive afterwards.
	caseEqualToken        = 6  // The same token is accepted again.
	caseLateOnOtherPath   = 7  // A mark raised through one write path rejects a stale token on all the others.
	caseNoToken           = 8  // A write without a token is rejected.
	caseRestart           = 9  // Marks and values survive a restart of the store.
	caseSeal              = 11 // A seal raises the mark without changing the value.
	caseOtherResource     = 12 // The token of another resource is rejected.
	caseDeletion          = 15 // Deleting needs the current token.
	caseMarkOutlivesValue = 16 // The mark remains after the data is deleted.
	caseOtherHolder       = 19 // A second holder of the same token is rejected.
	caseInvalidToken      = 20 // Numbers outside the range of tokens are rejected.
	caseComparison        = 21 // Tokens are compared as 64-bit integers.
	caseSimilarName       = 23 // Names are compared byte for byte.
	caseQuotedName        = 24 // A name may contain quotes and other special characters.
	caseOpenFirstWrite    = 25 // A successor waits for an open write that has raised the mark, or that write fails.
	caseOpenLaterWrite    = 26 // A successor waits for an open write whose token equals the mark, or that write fails.
	caseLateDuringWrite   = 27 // A write with a stale token does not pass while the successor's write is open.
	caseAbortedWrite      = 28 // After a successor aborts its write, the older token is rejected only if the mark rose.
	caseRace              = 30 // If two holders write at the same moment, the newer value remains.
	caseLostUpdate        = 38 // A seal prevents a lost update. Without a seal, only a proxy with --authority does.
	caseIndependence      = 56 // One resource's mark does not affect another's.
	caseColumns           = 57 // With --columns, an update needs a token unless it changes only unlisted columns.
	caseInsert            = 58 // With --allow-insert, an insert needs a token only if its resource has a mark.
	caseMaintenance       = 59 // A maintenance transaction needs no token, keeps the mark, and is logged.
	caseEviction          = 60 // A stalled holder is evicted, and its successor commits.
	casePruning           = 61 // After a prune, live leases are accepted and a late holder is rejected.
	caseOperations        = 62 // With --operations, a write needs a token only if its kind, such as update, is listed.
	caseEndedLease        = 63 // A proxy with --authority rejects an ended lease whose token is above the mark.
)

// everyPath checks on each of the target's write paths that larger and equal tokens are accepted, and that stale and
// missing tokens are rejected. It acquires two new leases for each path.
func (r *run) everyPath() {
	for i, path := range r.target.Paths() {
		a, b := r.writeAsFirst(path, path)
		r.expectWrite(caseLargerToken, path, "B writes", b)
		r.noteAccess(path)
		r.expectRejection(caseLateWrite, path, "A writes late", a.Resource, a)
		for range 3 {
			r.expectWrite(caseEqualToken, path, "B writes again", b)
		}
		r.expectNeedsToken(caseNoToken, path, "a write without a token")
		if i > 0 {
			continue
		}
		for _, other := range r.target.Paths()[1:] {
			r.expectRejection(caseLateOnOtherPath, other, "A writes late, after B wrote by "+path, a.Resource, a)
		}
	}
}

// races lets two holders write at the same moment. In either order, the newer holder's value must remain. This finds a
// guard that checks the token and writes in separate steps.
func (r *run) races() {
	paths := r.target.Paths()
	if !r.Owners {
		paths = paths[:1]
	}
	for _, path := range paths {
		result := Result{Case: caseRace, Path: path, What: fmt.Sprintf("A and B write at the same moment, %d times", races),
			Expected: "B's value, and B's mark", Seen: "the same", OK: true}
		for n := 0; n < races && result.OK; n++ {
			resource := r.Resource
			// Unless the run uses the user's real data (r.Owners), take a new resource for each race, so that the
			// writers also race to create its mark.
			if !r.Owners {
				resource += fmt.Sprintf("/race-%d", n+1)
			}
			a := r.acquire(resource, "A")
			// Seal A's token before B's acquire ends A's lease. A guard that asks the cluster would otherwise always
			// reject A, and there would be no race.
			r.sealWhileLive(a)
			b := r.acquire(resource, "B")
			late, value := r.newValue(), r.newValue()
			var older, newer error
			writers := []func(){
				func() { older = r.attempt(func() error { return r.target.Write(r.ctx, path, resource, late, a) }) },
				func() { newer = r.write(path, resource, value, b) },
			}
			var both sync.WaitGroup
			both.Go(writers[n%2])
			both.Go(writers[1-n%2])
			both.Wait()
			// Repeat B's write if it failed on one of the user's own write paths. The race can cause a deadlock, after
			// which the user's code is not required to retry.
			if r.Owners && isRejection(newer) {
				newer = r.write(path, resource, value, b)
			}
			if after := r.observe(resource); newer != nil || !after.matches(writtenBy(b, value)) {
				result.OK = false
				result.Seen = fmt.Sprintf("A (%d) wrote %s: %s; B (%d) wrote %s: %s; then %s",
					a.Number, late, verdict(older), b.Number, value, verdict(newer), after)
			}
		}
		r.record(result)
	}
}

// invalidTokens presents numbers outside the range of tokens.
func (r *run) invalidTokens() {
	numbers := []int64{0, -1}
	// Do not try numbers that are too large on the user's real data (r.Owners). A faulty guard would store such a
	// number as the mark, and so lock the user's resource permanently.
	if !r.Owners {
		numbers = append(numbers, int64(lease.MaxToken)+1, 1<<53, 1<<53+1, 1<<63-1)
	}
	for _, n := range numbers {
		token := fence.Token{Resource: r.Resource, Number: n, Holder: holder("A")}
		r.expectRejection(caseInvalidToken, r.mainPath(), fmt.Sprintf("a write with %d", n), r.Resource, token)
	}
}

// foreignTokens presents the tokens of another resource and of another holder.
func (r *run) foreignTokens() {
	path := r.mainPath()
	_, b := r.acquirePair(r.Resource, "")
	r.expectWrite(caseLargerToken, path, "B writes", b)
	c := r.acquire(r.Resource+"/other", "C")
	if r.checksRows() {
		r.expectRejection(caseOtherResource, path, "a write with the larger token of another resource", b.Resource, c)
	}
	r.expectWrite(caseIndependence, path, "C writes to another resource", c)
	r.expectWrite(caseIndependence, path, "B writes, below the token of another resource", b)
	b.Holder = holder("C")
	r.expectRejection(caseOtherHolder, path, "a write with B's token by another holder", b.Resource, b)
}

// names checks that resource names are compared byte for byte, and never interpreted.
func (r *run) names() {
	resource := r.Resource + "/caf\u00e9-1"
	_, b := r.acquirePair(resource, "")
	r.expectWrite(caseLargerToken, r.mainPath(), "B writes", b)
	for _, variant := range []struct{ what, name string }{
		{"in capitals", strings.ToUpper(resource)},
		{"with a space at the end", resource + " "},
		{"with a combining accent", strings.ReplaceAll(resource, "\u00e9", "e\u0301")},
		{"percent-encoded", strings.ReplaceAll(resource, "-", "%2D")},
	} {
		if r.checksRows() {
			what := "a write with the token of the same name " + variant.what
			r.expectRejection(caseSimilarName, r.mainPath(), what, resource, r.acquire(variant.name, "C"))
		}
	}
	quoted := r.acquire(r.Resource+`/it's "x" {y} $(z) 100% \ ; --`, "A")
	r.expectWrite(caseQuotedName, r.mainPath(), "a write to a name with quotes", quoted)
}

// comparisons presents pairs of tokens that a guard misorders unless it compares 64-bit integers. The tokens are
// invented, not issued by the cluster. Each pair therefore has a resource of its own, whose mark affects no other
// check.
func (r *run) comparisons() {
	for i, c := range []struct {
		as           string
		large, small int64
	}{
		{"text", 10, 9},
		{"single precision", 1<<24 + 1, 1 << 24},
		{"32 bits", 1<<32 + 1, 2},
	} {
		resource := fmt.Sprintf("%s/number-%d", r.Resource, i+1)
		if mark := r.mark(resource); mark.Number > c.large {
			r.skip(fmt.Sprintf("comparison of numbers as %s (%d): the mark %d of unused names is above %d",
				c.as, caseComparison, mark.Number, c.large))
			continue
		}
		large := fence.Token{Resource: resource, Number: c.large, Holder: holder("B")}
		small := fence.Token{Resource: resource, Number: c.small, Holder: holder("A")}
		r.expectWrite(caseComparison, r.mainPath(), fmt.Sprintf("a write with %d", c.large), large)
		what := fmt.Sprintf("a write with %d, in case numbers are compared as %s", c.small, c.as)
		r.expectRejection(caseComparison, r.mainPath(), what, resource, small)
	}
}

// deletion checks that deleting needs a token and keeps the mark.
func (r *run) deletion() {
	t, ok := r.target.(Deleter)
	if !ok {
		r.skip(fmt.Sprintf("deletion (%d, %d): this target has none", caseDeletion, caseMarkOutlivesValue))
		return
	}
	resource := r.Resource + "/deleted"
	deleteWith := func(tokens ...fence.Token) error {
		return r.retry(r.ctx, func() error { return t.Delete(r.ctx, resource, tokens...) })
	}
	a, b := r.acquirePair(resource, "")
	r.expectWrite(caseFirstToken, r.mainPath(), "A writes", a)
	r.expectWrite(caseLargerToken, r.mainPath(), "B writes", b)
	r.expectUnchanged(caseDeletion, "", "A deletes late", resource, func() error { return deleteWith(a) })
	if r.checksRows() {
		r.expectUnchanged(caseDeletion, "", "a deletion without a token", resource, func() error { return deleteWith() })
	}
	r.expectState(caseDeletion, "", "B deletes", resource, deleteWith(b), writtenBy(b, ""))
	r.expectRejection(caseMarkOutlivesValue, r.mainPath(), "A writes late, after B deleted", resource, a)
}

// lostUpdates demonstrates why a holder must seal before it reads: a guard cannot see reads.
func (r *run) lostUpdates() {
	path := r.mainPath()
	a, b := r.acquirePair(r.Resource, "")
	unsealed := fmt.Sprintf("A writes, after B (%d) has read without sealing", b.Number)
	if r.report.ConfirmsTokens {
		r.expectRejection(caseEndedLease, path, "A first writes after its lease has ended", a.Resource, a)
	} else {
		r.expectWrite(caseLostUpdate, path, unsealed, a)
		r.expectWrite(caseLostUpdate, path, "B writes based on its read: A's write is lost", b)
	}
	a, b = r.acquirePairAround(r.Resource, "", r.sealWhileLive)
	if errors.Is(r.seal(b), errors.ErrUnsupported) {
		return // the target cannot seal, which sealAndRestart adds to the report
	}
	what := fmt.Sprintf("A writes, after B (%d) has sealed, and then read", b.Number)
	r.expectRejection(caseLostUpdate, path, what, a.Resource, a)
	r.expectWrite(caseLostUpdate, path, "B writes based on its read: nothing is lost", b)
}
