package client

import (
	"context"
	"fmt"
	"time"

	"github.com/highwater/highwater/lease"
)

// closeGrace is how long Close lets a request in progress continue, so that its outcome is usually known.
const closeGrace = time.Second

// Close stops the client's background work and closes its connections, except those of a custom Config.HTTP. Waits and
// event streams end, and later calls fail with [ErrClosed]. Other calls in progress are not retried, and fail with
// ErrClosed unless a response arrives within about a second.
//
// The contexts of held leases and sessions are cancelled with ErrClosed. Close does not release the leases and
// sessions, because work may still be running under them. You can still release each with its own Close method;
// otherwise it expires.
//
// Close does not block, may be called again, and always returns nil.
func (c *Client) Close() error {
	c.close()
	for _, k := range c.keepers.all() {
		k.check() // check for expiry first, so that a lost lease's context reports the loss instead of ErrClosed
		k.cancel(ErrClosed)
	}
	c.disconnectIfClosed()
	return nil
}

func (c *Client) closed() bool { return c.open.Err() != nil }

// untilClosed returns a context that Close also cancels.
func (c *Client) untilClosed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.open, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

type cleanupKey struct{}

// forCleanup returns a context for a request that cleans up, such as releasing a lease or leaving a queue. The context
// outlives ctx, and a closed client still sends requests that have it.
func forCleanup(ctx context.Context) context.Context {
	return context.WithValue(context.WithoutCancel(ctx), cleanupKey{}, true)
}

func isCleanup(ctx context.Context) bool { return ctx.Value(cleanupKey{}) != nil }

// admit returns an error if the client is closed, unless ctx comes from forCleanup.
func (c *Client) admit(ctx context.Context) error {
	if !c.closed() || isCleanup(ctx) {
		return nil
	}
	return withClosed(lease.BadRequest("client", "must not be used after Close"))
}

// withClosed adds ErrClosed to err.
func withClosed(err error) error { return fmt.Errorf("%w (%w)", err, ErrClosed) }
