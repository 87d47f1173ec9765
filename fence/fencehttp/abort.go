package fencehttp

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/highwater/highwater/internal/overload"
)

// disconnectPollInterval is how often a running request is checked for a client that has left.
const disconnectPollInterval = time.Second

var errClientLeft = errors.New("its client left a quarantine ago")

// abortWhenAbandoned returns a context that ends with parent, or once the request's client has been gone for
// Config.Quarantine. Without that limit, requests to a service that hangs would use up the proxy's connections. The
// caller must call stop.
func (p *Proxy) abortWhenAbandoned(parent context.Context, r *http.Request) (aborted context.Context, stop func()) {
	aborted, cancel := context.WithCancelCause(parent)
	outlasts := func(d time.Duration) bool {
		select {
		case <-time.After(d):
		case <-aborted.Done():
		}
		return aborted.Err() == nil
	}
	// Start polling for a disconnect only after a delay, so that the many requests that finish sooner need no
	// goroutine.
	watch := time.AfterFunc(disconnectPollInterval, func() {
		for r.Context().Err() == nil && !overload.ClientLeft(r.Context()) {
			if !outlasts(disconnectPollInterval) {
				return
			}
		}
		if outlasts(p.quarantine) {
			p.limits.Reached(abandonedRequest, "aborted a request because "+errClientLeft.Error(), "client", r.RemoteAddr)
			cancel(errClientLeft)
		}
	})
	return aborted, func() {
		watch.Stop()
		cancel(nil)
	}
}
