package client_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

func TestListenerSeesTroubleBeforeTheLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var events []client.Event
		s := new(script).then(noLeader, hang, healthy, forbidden)
		h := hold(t.Context(), t, s, client.Config{Listener: func(e client.Event) { events = append(events, e) }})
		<-h.Context().Done()
		synctest.Wait()
		want := []client.Event{
			{Kind: client.EventRetry, Endpoint: "http://n2", Cause: lease.ErrNoLeader},
			{Kind: client.EventRetry, Endpoint: "http://n3"},
			{Kind: client.EventFailover, Endpoint: "http://n3"},
			{Kind: client.EventLateRenewal, Resource: "a/b", Token: 8, Remaining: shortTTL / 2},
			{Kind: client.EventLoss, Resource: "a/b", Token: 8, Cause: lease.ErrLeaseLost},
		}
		if !slices.EqualFunc(events, want, func(got, want client.Event) bool {
			wantError(t, got.Cause, want.Cause)
			got.Cause = want.Cause
			return got == want
		}) {
			t.Errorf("events = %+v, want %+v", events, want)
		}
	})
}

func TestFencingIsALossAndClosingIsNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var causes []error
		config := client.Config{Listener: func(e client.Event) { causes = append(causes, e.Cause) }}
		s := new(script).then(healthy)
		check(t, hold(t.Context(), t, s, config).Close())
		fence.Check(hold(t.Context(), t, s, config).Context(), &fence.StaleTokenError{Resource: "a/b", Token: 8})
		synctest.Wait()
		if len(causes) != 1 {
			t.Fatalf("causes = %v, want one", causes)
		}
		wantError(t, causes[0], fence.ErrFenced)
	})
}

func TestListenerThatBlocksOrPanicsDelaysNoRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const renewals = 2100 // each has a retry and a failover
		s := new(script).then(healthy).then(slices.Repeat([]step{cut, healthy}, renewals)...)
		unblocked, received, dropped := make(chan struct{}), 0, 0
		h := hold(t.Context(), t, s, client.Config{Listener: func(e client.Event) {
			<-unblocked
			received, dropped = received+1, dropped+e.Dropped
			panic("a faulty listener")
		}})
		time.Sleep((renewals + 1) * shortTTL / 4)
		wantCause(h.Context(), t, nil)
		close(unblocked)
		synctest.Wait()
		if dropped == 0 || received+dropped != 2*renewals {
			t.Errorf("%d events received and %d dropped, want %d together", received, dropped, 2*renewals)
		}
	})
}
