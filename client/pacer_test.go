package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// slowProcess imitates a process that is short of CPU time: a request is written only when the test says so, and
// gets no response.
type slowProcess struct {
	mu        sync.Mutex
	started   []string
	unwritten []*http.Request
}

func newSlowProcess(t *testing.T) (*slowProcess, *client.Client) {
	p := new(slowProcess)
	return p, newClient(t, (&script{stepsWrite: true}).then(func(r *http.Request) (*http.Response, error) {
		p.mu.Lock()
		p.started, p.unwritten = append(p.started, r.URL.Path[len("/v1/leases/"):]), append(p.unwritten, r)
		p.mu.Unlock()
		return hang(r)
	}), client.Config{RetryFor: time.Second})
}

// write finishes the requests that have started, and returns the resources of those that start as a result.
func (p *slowProcess) write() []string {
	synctest.Wait()
	p.mu.Lock()
	requests := p.unwritten
	p.started, p.unwritten = nil, nil
	p.mu.Unlock()
	for _, r := range requests {
		wrote(r)
		synctest.Wait()
	}
	return p.sent()
}

func (p *slowProcess) sent() []string {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.started)
}

// startWaits starts waits for the resources 0 to n-1, which are cancelled when the test ends.
func startWaits(t *testing.T, c *client.Client, n int) {
	var results []<-chan error
	for i := range n {
		results = append(results, wait(t.Context(), c, fmt.Sprint(i), "A", time.Hour))
	}
	t.Cleanup(func() {
		for _, result := range results {
			<-result
		}
	})
}

func wantStarted(t *testing.T, when string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s, requests started for %q, want %q", when, got, want)
	}
}

func TestWaitsStartAsEarlierOnesAreWrittenAndYieldToRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := newSlowProcess(t)
		startWaits(t, c, 20)
		wantStarted(t, "at first", p.sent(), "0", "1", "2", "3")
		wantStarted(t, "after those were written", p.write(), "4", "5", "6", "7")

		renewal, finish := context.WithCancel(t.Context())
		go c.Renew(renewal, lease.RenewRequest{Resource: "held", Token: 8})
		wantStarted(t, "with a renewal", p.sent(), "4", "5", "6", "7", "held")
		wantStarted(t, "during the renewal", p.write(), "8")
		finish()
		wantStarted(t, "after the renewal", p.sent(), "8", "9", "10", "11")
	})
}

// No request is ever written, as when connections take long to open.
func TestRefreshesGoBeforeNewWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := newSlowProcess(t)
		startWaits(t, c, 400)
		time.Sleep(1100 * time.Millisecond)
		sent := p.sent()
		if !slices.Contains(sent[1:], "0") || !slices.Contains(sent, "200") || slices.Contains(sent, "399") {
			t.Errorf("requests started for %q, want a refresh of 0 while later waits keep starting", sent)
		}
	})
}

func TestWaitThatIsCancelledBeforeItsTurnSendsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := newSlowProcess(t)
		startWaits(t, c, 4)
		ctx, cancel := context.WithCancel(t.Context())
		result := wait(ctx, c, "cancelled", "A", time.Hour)
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) || errors.Is(err, lease.ErrOutcomeUnknown) {
			t.Errorf("Acquire returned %v, want a cancellation that is known not to be applied", err)
		}
		wantStarted(t, "after the cancellation", p.write())
	})
}

// No request is ever written, as when every endpoint drops packets.
func TestWaitThatNeverGetsATurnEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := newSlowProcess(t)
		c.LimitWaits(2000)
		startWaits(t, c, 1000)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		began := time.Now()
		err := <-wait(ctx, c, "brief", "A", time.Second)
		if took := time.Since(began); took != 2*time.Second || !errors.Is(err, lease.ErrNoLeader) {
			t.Errorf("Acquire returned %v after %v, want no-leader after its wait and RetryFor, which are 2s", err, took)
		}
	})
}
