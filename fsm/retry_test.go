package fsm

import (
	"reflect"
	"testing"

	"github.com/highwater/highwater/lease"
)

// A node repeats a retryable command after an unknown outcome. A second attempt of these would report a failure
// although the first was applied, or act on something that was created in between.
func TestUnsafeCommandsAreRetriedOnlyWithAKey(t *testing.T) {
	for _, c := range []Command{
		StartSequence{},
		DeleteSequence{},
		Revoke{},
		EndSession{},
		Batch{Commands: []Command{Acquire{}}},
		Batch{Commands: []Command{Renew{}, Release{}}},
	} {
		if TraitsOf(c).Retryable() {
			t.Errorf("%T%+v is retried without an idempotency key", c, c)
		}
		keyed := reflect.New(reflect.TypeOf(c)).Elem()
		keyed.Set(reflect.ValueOf(c))
		keyed.FieldByName("Key").Set(reflect.ValueOf(lease.Key{Text: "k"}))
		if !TraitsOf(keyed.Interface().(Command)).Retryable() {
			t.Errorf("%T is not retried with an idempotency key", c)
		}
	}
}

func TestRequestIDIsBoundToItsOwnerAndIdempotencyKey(t *testing.T) {
	l := newPoolLog(t)
	holder, waiter := requestedBy(quiet, noWait(waiting("a", 1))), requestedBy(quiet, waiting("a", 2))
	l.want(0, do(holder, requestedBy(noisy, holder), keyed(holder, "k"), holder),
		"w1 a #1", "held 1m0s", "held 1m0s", "w1 a #1")
	l.want(0, do(waiter, requestedBy(noisy, waiter), keyed(waiter, "l"), waiter),
		"waits", "bad-request", "bad-request", "waits")
	reused := waiting("b", 1) // the end of the lease with this ID must not detach it
	l.want(0, do(waiting("b", 3), reused, Release{Resource: "a", Token: 1, Caller: quiet}, Abandon{reused.Request}),
		"w3 b #2", "waits", "ok", "ok", "then w2 a #3", "then held 1m0s")
}

func TestRetryTakesOverAWaitOrItsLease(t *testing.T) {
	l := newPoolLog(t)
	first, other := keyed(waiting("a", 2), "k"), keyed(waiting("a", 3), "l")
	l.want(0, do(waiting("a", 1), first, first, other), "w1 a #1", "waits", "waits", "waits")
	l.want(0, do(noWait(keyed(waiting("a", 4), "l"))), "held 1m0s", "then "+string(lease.ReasonWaitAgain)+" 1m0s")
	l.want(0, do(Release{Resource: "a", Token: 1}), "ok", "then w2 a #2")
	l.want(0, do(keyed(waiting("a", 5), "k"), Abandon{first.Request}, Renew{Resource: "a", Token: 2}),
		"w2 a #2", "ok", "w2 a #2")
}

func TestOnlyFinalRefusalsAreReplayed(t *testing.T) {
	l := newLog(t, lease.MaxToken-1)
	l.limits.sessions = 0
	l.ok(0, acquireAs(quiet, "a"))
	for code, c := range map[lease.Code]Command{
		lease.CodeNotHeld:           Revoke{Resource: "free", Key: textKey(1)},
		lease.CodeBadRequest:        Next{Sequence: "s", Key: textKey(2)},
		lease.CodeForbidden:         Revoke{Resource: "a", Key: textKey(3), Caller: noisy},
		lease.CodeTooBusy:           CreateSession{ID: goldenSession, Holder: "s", TTL: 1000, Key: textKey(4)},
		lease.CodeSequenceExhausted: Next{Sequence: "s", Count: 2, Key: textKey(5)},
		lease.CodeTokensExhausted:   keyed(waiting("b", 1), "6"),
	} {
		want := *l.refused(0, c, code)
		want.Replayed = code == lease.CodeNotHeld
		if got := *l.refused(0, c, code); !reflect.DeepEqual(got, want) {
			t.Errorf("the retry got %#v, want %#v", got, want)
		}
	}
}
