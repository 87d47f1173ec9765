package client

import (
	"context"
	"iter"
	"net/http"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Session is a [lease.Session], which is one TTL that many leases share, together with its deadline in this process.
type Session struct {
	lease.Session
	// Deadline is the earliest time at which the session can expire, on this process's monotonic clock.
	Deadline time.Time
}

// CreateSession creates a session. The caller must renew and end it; [Client.HoldSession] does both.
// A zero TTL means [lease.DefaultTTL].
func (c *Client) CreateSession(ctx context.Context, r lease.CreateSessionRequest) (Session, error) {
	return c.session(c.createSession(ctx, r))
}

func (c *Client) createSession(ctx context.Context, r lease.CreateSessionRequest) (timed[lease.Session], error) {
	if r.TTL == 0 {
		r.TTL = lease.DefaultTTL
	}
	if err := r.Check(); err != nil {
		return timed[lease.Session]{}, err
	}
	body, err := encode("holder", wire.CreateSession{Holder: r.Holder, TTLMS: r.TTL.Milliseconds()})
	if err != nil {
		return timed[lease.Session]{}, err
	}
	req := request{method: http.MethodPost, path: "/v1/sessions", body: body}
	return sendTimed(ctx, c, req.keyed(r.Key), decodeSession)
}

// RenewSession extends a session to at least r.TTL from now; a zero TTL means the session's own.
// If the session has ended, the error is [lease.ErrSessionLost].
func (c *Client) RenewSession(ctx context.Context, r lease.RenewSessionRequest) (Session, error) {
	return c.session(c.renewSession(ctx, r, false))
}

func (c *Client) renewSession(
	ctx context.Context, r lease.RenewSessionRequest, persistent bool,
) (timed[lease.Session], error) {
	if err := r.Check(); err != nil {
		return timed[lease.Session]{}, err
	}
	body, err := encode("ttl_ms", wire.RenewSession{TTLMS: r.TTL.Milliseconds()})
	if err != nil {
		return timed[lease.Session]{}, err
	}
	req := request{
		method: http.MethodPut, path: sessionPath(r.Session), body: body,
		persistent: persistent, urgent: true, renews: true,
	}
	return sendTimed(ctx, c, req, decodeSession)
}

func (c *Client) session(got timed[lease.Session], err error) (Session, error) {
	if err != nil {
		return Session{}, err
	}
	return Session{got.value, c.clock.time(sessionExpiry(got))}, nil
}

func sessionExpiry(got timed[lease.Session]) instant { return got.sent.add(got.value.Remaining) }

// EndSession ends a session with its leases and waiters.
func (c *Client) EndSession(ctx context.Context, r lease.EndSessionRequest) error {
	req := request{method: http.MethodDelete, path: sessionPath(r.Session), urgent: true}
	_, err := send(ctx, c, req.keyed(r.Key), decode[wire.Ended])
	return err
}

// GetSession returns a live session, or [lease.ErrSessionLost].
func (c *Client) GetSession(ctx context.Context, id lease.SessionID) (lease.Session, error) {
	return send(ctx, c, get(sessionPath(id)), decodeSession)
}

// Sessions yields the live sessions in ID order, like [Client.List].
func (c *Client) Sessions(ctx context.Context) iter.Seq2[lease.Session, error] {
	return pages(ctx, c, "/v1/sessions", "", decodeSessions)
}

func sessionPath(id lease.SessionID) string { return "/v1/sessions/" + id.String() }
