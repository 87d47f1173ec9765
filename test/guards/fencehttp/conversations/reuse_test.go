package conversations

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"
)

// These conversations are about the connections to the service.
func init() { maps.Copy(conversations, reuse) }

var stillRunning = difference{reason: "the service may still be running it", when: guarded, quarantine: true}

var reuse = map[string]conversation{
	"an empty write that is run, and then reset": {needs: exposed, want: "client got no success",
		run: func(c *client) {
			conn := c.dial() // net/http's client would resend it
			for _, kind := range []string{"", "protocol error"} {
				r := c.request("POST", "a/x", nil, behaviour, kind, "Idempotency-Key", "k")
				conn.send(c.text(r))
				if resp, err := http.ReadResponse(conn.in, r.Request); err != nil || resp.StatusCode != http.StatusOK {
					c.note("%s: client got no success", r.label())
				}
			}
		},
		differences: []difference{stillRunning},
	},
	"a write after a failed request": {needs: exposed | http2, want: "reused: true",
		run: func(c *client) {
			for _, kind := range []string{"fail", "break off"} {
				r := c.request("POST", "a/failed", data(1), behaviour, kind)
				c.route(r)
				if resp, err := c.transport.RoundTrip(r.Request); err == nil {
					io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
				}
				c.upload(c.request("PUT", "a/next", data(small)))
				c.note("after %q, the connection was reused: %v", kind, c.peer("failed") == c.peer("next"))
			}
		},
		differences: []difference{stillRunning, {reason: "its peer may be dead", old: "reused: true", new: "reused: false"}},
	},
	"a neighbour's write after an exception": {needs: exposed, want: "client got 500", run: func(c *client) {
		c.do(c.request("PUT", "a/x", nil, behaviour, "close unannounced", "X-Status", "500", "X-Size", "21"))
		c.together(1, func(c *client, _ int) { c.upload(c.request("PUT", "b/x", data(small))) })
	}},
	"a neighbour's write after a download that is read late": {needs: exposed, slow: true, want: stored, run: func(c *client) {
		r := c.request("GET", "a/x", nil, behaviour, "close unannounced", "X-Status", "200", "X-Size", fmt.Sprint(8<<20))
		resp := c.begin(r)
		time.Sleep(3 * time.Second)
		c.noteResponse(r.label(), resp)
		c.together(1, func(c *client, _ int) { c.upload(c.request("PUT", "b/x", data(small))) })
	}},
	"writes once a second": {needs: exposed | http2, slow: true, want: stored, run: func(c *client) {
		second := time.Tick(time.Second)
		for i := range 20 {
			c.upload(c.request("PUT", fmt.Sprint("a/", i), data(small)))
			<-second
		}
	}},
	"conditional writes that succeed": {needs: exposed, want: "shared their connections: true", run: func(c *client) {
		const writes = 20
		peers := map[any]bool{}
		for i := range writes {
			c.do(c.request("PUT", fmt.Sprint("a/", i), data(small), "If-None-Match", "*"))
			peers[c.peer(fmt.Sprint(i))] = true
		}
		c.note("most writes shared their connections: %v", len(peers) < writes/2)
	}},
}

// peer returns the address from which the service got the latest request for a name.
func (c *client) peer(name string) any {
	address, _ := c.serviceState().peers.Load(name)
	return address
}
