package conversations

import (
	"net/http"
	"sync"
	"time"
)

// sendWhenAsked sends a request's body only after 100 Continue.
func (c *client) sendWhenAsked(r *request) {
	conn := c.dial()
	defer conn.Close()
	r.Header.Set("Expect", "100-continue") // after the signature, as in the SDKs
	head, body := c.text(r)
	conn.send(head)
	if resp := conn.next(r); resp.StatusCode != http.StatusContinue {
		c.noteResponse(r.label(), resp)
		return
	}
	go conn.Write(body) // which fails if the service refuses it after all
	conn.finish(r)
}

// sendRegardless reads the response even if the body cannot be sent, as curl and botocore do.
func (c *client) sendRegardless(r *request) {
	conn := c.dial()
	defer conn.Close()
	head, body := c.text(r)
	conn.send(head)
	go conn.Write(body)
	conn.finish(r)
}

func (c *client) upgrade(kind string) *connection {
	conn, r := c.dial(), c.request("GET", "streams/x", nil, behaviour, kind, "Connection", "Upgrade", "Upgrade", "tunnel")
	conn.send(c.text(r))
	c.noteResponse(r.label(), conn.next(r))
	return conn
}

// awaitStall returns when a request whose behaviour reports that has reached the service.
func (c *client) awaitStall() {
	select {
	case <-c.serviceState().stalled:
	case <-c.ctx.Done():
		c.check(c.ctx.Err())
	}
}

// barrier lets slow clients stall at the same time.
type barrier struct{ sync.WaitGroup }

func newBarrier(clients int) *barrier {
	b := new(barrier)
	b.Add(clients)
	return b
}

// stall waits for all clients. In a crowd, it then outlasts the time after which the proxy can evict one.
func (c *client) stall(b *barrier) {
	b.Wait()
	if c.crowd > 1 {
		time.Sleep(2 * time.Second)
	}
}
