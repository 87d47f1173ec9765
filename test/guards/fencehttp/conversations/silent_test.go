package conversations

import (
	"io"
	"maps"
	"net/http"
)

// In these conversations, the service ends an exchange while its client is silent within the body.
func init() { maps.Copy(conversations, silent) }

var silent = map[string]conversation{
	"a refusal of a slow pipe": {needs: exposed, want: "client got 401, 6 bytes", run: func(c *client) {
		r := c.request("PUT", "a/x", data(large), behaviour, "refuse", "X-Status", "401")
		r.ContentLength = -1
		c.sendHalf(r).finish(r)
	}},
	"a refusal of a frozen upload": {needs: exposed, want: "client got 403, 6 bytes", run: func(c *client) {
		for _, size := range []int{large, 2 * large} { // net/http awaits the rest of a body only if that is under 256 KiB
			r := c.request("PUT", "a/x", data(size), behaviour, "refuse", "X-Status", "403")
			c.sendHalf(r).finish(r)
		}
	}},
	"a success before the end of a frozen upload": {needs: exposed, want: "client got 200, 6 bytes", run: func(c *client) {
		r := c.request("PUT", "a/x", data(large), behaviour, "refuse", "X-Status", "200")
		c.sendHalf(r).finish(r)
	}},
	"a stream that is shorter than its length": {needs: exposed, want: "client got 503, 6 bytes",
		run: func(c *client) {
			r := c.request("PUT", "a/x", data(large), behaviour, "refuse", "X-Status", "503")
			c.sendHalf(r).finish(r)
		},
		differences: []difference{{reason: "it may be a gateway's", when: guarded, quarantine: true}},
	},
	"a stream that is shorter than its length, until the store gives up": {needs: impatient, slow: true, want: "client got 503",
		run: func(c *client) {
			r := c.request("PUT", "a/x", data(2<<20))
			c.sendHalf(r).finish(r)
		},
	},
	"a service that dies during a frozen upload": {needs: exposed, want: "client got no response",
		run: func(c *client) {
			r := c.request("PUT", "a/x", data(large), behaviour, "die")
			if resp, err := http.ReadResponse(c.sendHalf(r).in, r.Request); err == nil {
				c.noteResponse(r.label(), resp)
			} else {
				c.note("%s: client got no response", r.label())
			}
		},
		differences: []difference{stillRunning, {reason: "the proxy reports it", old: "no response", new: "the proxy's 502"}},
	},
	"a response that breaks off during a frozen upload": {needs: exposed, want: "client got 200, a broken body",
		run: func(c *client) {
			r := c.request("PUT", "a/x", data(large), behaviour, "die", "X-Status", "200")
			c.sendHalf(r).finish(r)
		},
		differences: []difference{stillRunning},
	},
}

// sendHalf sends the first half of a request's body, and leaves the connection open.
func (c *client) sendHalf(r *request) *connection {
	conn := c.dial()
	head, body := c.text(r)
	conn.send(head)
	conn.Write(body[:len(body)/2]) // the service may end the exchange before the last bytes; the response shows any other fault
	return conn
}

// readHalf reads most of what sendHalf has sent, so that the proxy soon waits for the client. net/http can withhold a
// partial chunk.
func readHalf(r *http.Request) {
	io.CopyN(io.Discard, r.Body, max(r.ContentLength, large)/2-32<<10)
}
