package client

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/highwater/highwater/lease"
)

// openStream performs a GET, with retries, whose body may take any time to read. If check is not nil, it vets each
// response. The caller must cancel ctx when it is done.
func (c *Client) openStream(ctx context.Context, r request, check func(*http.Response) error) (*http.Response, error) {
	r.stream = true
	ctx, stop := c.untilClosed(ctx)
	context.AfterFunc(ctx, stop)
	var opened atomic.Bool
	return retry(ctx, c, r, func(attempt context.Context, to *route) (*http.Response, *failure) {
		// The attempt's context governs the request only until the header arrives.
		stream, cancel := context.WithCancel(ctx)
		detach := context.AfterFunc(attempt, cancel)
		resp, failed := c.roundTrip(stream, to, r)
		if failed != nil {
			if failed.err.Code == lease.CodeTooBusy {
				failed.outcome = unavailable // try another node, because the limit on streams is per node
			}
			return nil, failed
		}
		if check != nil {
			if err := check(resp); err != nil {
				resp.Body.Close()
				return nil, r.malformed(err)
			}
		}
		if !detach() || opened.Swap(true) {
			resp.Body.Close()
			return nil, notApplied("the response arrived too late")
		}
		return resp, nil
	})
}
