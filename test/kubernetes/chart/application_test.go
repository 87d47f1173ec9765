//go:build kubernetes

package chart

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// application keeps starting a sequence at 1 and taking a value, as one does that crashes and restarts. It fails the
// test unless each value exceeds the one before.
type application struct {
	last     atomic.Int64
	refusals atomic.Int64 // by a paused cluster
}

func (c *cluster) application(t *testing.T, sequence string) *application {
	if c.applicationKey == "" { // it may not start a sequence during a pause, but the operator's may
		c.applicationKey = c.sh(t, "highwater key new --name application --right 'sequence:*' --add-to ~/highwater-secrets/keys/keys 2> /dev/null")
		c.sh(t, `kubectl create secret generic highwater-keys --from-file=$HOME/highwater-secrets/keys --dry-run=client -o yaml |
			kubectl replace -f -`)
	}
	a, key, url := &application{}, c.applicationKey, endpoint+"/v1/sequences/"+sequence
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
			var got struct{ First int64 }
			err := c.request(key, "PUT", url, `{"start":1}`, nil)
			if err == nil || strings.HasPrefix(err.Error(), "409") || strings.HasPrefix(err.Error(), "400") { // it exists
				err = c.request(key, "POST", url, "{}", &got)
			}
			if err == nil && got.First <= a.last.Swap(got.First) {
				t.Errorf("the application got %d a second time", got.First)
			} else if err != nil && strings.Contains(err.Error(), "paused") {
				a.refusals.Add(1)
			}
		}
	})
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return a
}

// await waits until the application has received this value, or a higher one.
func (a *application) await(t *testing.T, value int64) {
	t.Helper()
	testkit.Within(t, patience, "the application", func() error {
		if last := a.last.Load(); last < value && !t.Failed() {
			return fmt.Errorf("its last value is %d, want %d", last, value)
		}
		return nil
	})
}

// awaitRefusals waits until a paused cluster has refused several further attempts.
func (a *application) awaitRefusals(t *testing.T) {
	t.Helper()
	want := a.refusals.Load() + 3
	testkit.Until(t, "the pause to refuse the application", func() bool { return a.refusals.Load() >= want || t.Failed() })
	if t.Failed() {
		t.FailNow()
	}
}
