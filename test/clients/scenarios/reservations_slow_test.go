//go:build slow

package scenarios

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestReservationsAndHungHoldsExpire(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(d driver) {
		reserved := d.reserve(instruction{TTLMS: 1000})
		d.start(instruction{ID: "hung", WaitMS: -1, TTLMS: ttl.Milliseconds(), MaxHoldMS: 2 * ttl.Milliseconds()})
		hung, began := d.grantedAbove("hung", reserved), time.Now()
		d.release(reserved)
		if strings.HasSuffix(d.name(), "asyncio") {
			d.await("leave", "hung", "done") // the loss would cancel its block
			return
		}
		d.start(instruction{ID: "next", Token: reserved, WaitMS: -1})
		d.grantedAbove("next", hung)
		if took := time.Since(began); took < 2*ttl {
			d.t.Errorf("the hung job kept its lease for %v, want it renewed for %v", took, 2*ttl)
		}
		d.await("leave", "hung", "error lease-lost")
		d.await("leave", "next", "done")
	})
}

func TestReservationOfAnotherAPIKeyIsForbidden(t *testing.T) {
	t.Parallel()
	c, issuer := startWithIssuer(t)
	eachRealDriver(t, c, patience, issuer.Token("worker", nil), func(d driver, _ *fault) {
		foreign, err := c.admin.Acquire(d.t.Context(), lease.AcquireRequest{Resource: d.name(), Holder: "web", TTL: time.Hour})
		must(d.t, err)
		token := int64(foreign.Token)
		for _, wait := range []int64{0, -1} {
			d.start(instruction{ID: "a", Token: token, WaitMS: wait})
			d.await("granted", "a", "error forbidden")
		}
		d.expect(instruction{Op: "release", Name: d.name(), Token: token}, "error forbidden")
		d.revoke(d.name())
		d.start(instruction{ID: "a", Token: token})
		d.grantedAbove("a", token)
		d.await("leave", "a", "done")
	})
}

func TestReplacementSurvivesLostResponses(t *testing.T) {
	t.Parallel()
	const timeout = 3 * time.Second
	eachRealDriver(t, startCluster(t, 1), timeout, "", func(d driver, fault *fault) {
		// A new idempotency key would find the resource held by the first attempt, for an hour.
		for wait, outage := range map[int64]time.Duration{0: 0, -1: timeout + time.Second} {
			reserved := d.reserve(instruction{})
			var first atomic.Pointer[time.Time]
			fault.Store(new(func(*http.Request) error {
				if first.CompareAndSwap(nil, new(time.Now())) || time.Since(*first.Load()) < outage {
					return errors.New("lost")
				}
				return nil
			}))
			d.start(instruction{ID: "a", Token: reserved, WaitMS: wait})
			d.grantedAbove("a", reserved)
			if first.Load() == nil {
				d.t.Error("no response was lost")
			}
			d.await("leave", "a", "done")
			fault.Store(nil)
		}
	})
}

func TestCancelledReplacementIsWithdrawnUnlessItHasAMinHold(t *testing.T) {
	t.Parallel()
	eachRealDriver(t, startCluster(t, 1), patience, "", func(d driver, fault *fault) {
		for _, terms := range []instruction{{}, {WaitMS: -1}, {WaitMS: -1, MinHoldMS: 3_600_000}} {
			terms.ID, terms.Token = "a", d.reserve(instruction{})
			applied := make(chan struct{})
			announce := sync.OnceFunc(func() { close(applied) })
			fault.Store(new(func(r *http.Request) error {
				announce()
				<-r.Context().Done()
				return r.Context().Err()
			}))
			d.start(terms)
			<-applied
			fault.Store(nil)
			d.await("cancel", "a", "cancelled")
			if terms.MinHoldMS == 0 {
				d.get("free")
			} else {
				d.get("held")
			}
		}
	})
}

func TestReplacementOvertakesTheWaitsOfItsOwnProcess(t *testing.T) {
	t.Parallel()
	eachRealDriver(t, startCluster(t, 1), patience, "", func(d driver, _ *fault) {
		const waitsAtTheCluster = 32
		reserved := d.reserve(instruction{})
		for i := range waitsAtTheCluster {
			d.start(instruction{ID: strconv.Itoa(i), WaitMS: -1})
		}
		d.awaitQueue(waitsAtTheCluster)
		d.start(instruction{ID: "job", Token: reserved, WaitMS: -1})
		testkit.Until(d.t, "the reservation to end", func() bool {
			current, err := d.cluster.admin.Get(d.t.Context(), d.name())
			return err == nil && int64(current.Token) > reserved
		})
	})
}
