package conversations

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/test/internal/s3test"
)

const (
	small, large = 1000, 300 << 10 // the proxy buffers the first, and streams the second
	tunnelSize   = 200 << 10
	stored       = "service stored all"
	refused      = "client got 412"
)

// sizes surround the end of an aws-chunked upload, bufio, a TLS record, io.Copy, a small body and a narrow window.
var sizes = func() []int {
	sizes := []int{0, 1, 1<<20 + 1}
	for _, buffer := range []int{512, 4 << 10, 16 << 10, 32 << 10, 64 << 10, 128 << 10} {
		sizes = append(sizes, buffer-1, buffer, buffer+1)
	}
	return sizes
}()

func guarded(p *proxy) bool { return !p.exempt }

var conversations = map[string]conversation{
	"chunked uploads": {want: stored + "|client got 411", run: func(c *client) {
		for _, size := range sizes[1:] {
			r := c.request("PUT", fmt.Sprint("a/", size), data(size))
			r.ContentLength = -1
			c.sendRegardless(r) // a store refuses it
			c.noteStored(r)
		}
	}},
	"a compressed body": {want: stored, run: func(c *client) {
		var packed bytes.Buffer
		packer := gzip.NewWriter(&packed)
		packer.Write(make([]byte, large))
		packer.Close()
		c.upload(c.request("PUT", "a/x", packed.Bytes(), "Content-Encoding", "gzip"))
		c.do(c.request("GET", "a/x", nil, "Accept-Encoding", "gzip"))
	}},
	"downloads": {want: "client got 200, 1048577 bytes", run: func(c *client) {
		for _, size := range sizes {
			name := fmt.Sprint("a/", size)
			c.do(c.request("PUT", name, data(size)))
			download := c.request("GET", name, nil)
			resp := c.begin(download)
			c.note("%s: client got the length %d", download.label(), resp.ContentLength)
			c.noteResponse(download.label(), resp)
			c.do(c.request("HEAD", name, nil))
			c.do(c.request("GET", name, nil, "Range", "bytes=0-600"))
		}
	}},
	"a deletion": {want: "client got 204", run: func(c *client) {
		c.do(c.request("PUT", "a/x", data(small)))
		c.do(c.request("DELETE", "a/x", nil))
		c.do(c.request("GET", "a/x", nil))
	}},
	"a deletion that signs its length": {want: "client got 204",
		run: func(c *client) {
			c.do(c.request("PUT", "a/x", data(small)))
			conn, r := c.dial(), c.request("DELETE", "a/x", nil, behaviour, "note the length", "Content-Length", "0")
			r.TransferEncoding = []string{"identity"} // or net/http omits that header
			conn.send(c.text(r))
			conn.finish(r)
		},
		differences: []difference{{reason: "with HTTP/2, net/http cannot send it, and no framing needs it", unsupported: true,
			when: func(p *proxy) bool { return p.service.has(http2) && !p.s3 }}},
	},
	"a rename within a lease": {needs: scripted, want: "X-Amz-Rename-Source", run: func(c *client) {
		c.do(c.request("PUT", "a/x?renameObject=", nil, "X-Amz-Rename-Source", "a/y"))
	}},
	"a user that names its lease": {want: stored, run: func(c *client) {
		c.user = "fence.YQ"
		c.upload(c.request("PUT", "a/x", data(large)))
		c.do(c.request("GET", "b/x", nil))
	}},
	"a length without a body": {needs: scripted, want: "client got 304", run: func(c *client) {
		conn := c.dial() // net/http's client has the same trouble with HTTP/2 as the proxy
		for range 2 {
			r := c.request("GET", "a/x", nil, behaviour, "not modified")
			conn.send(c.text(r))
			conn.finish(r)
		}
	}},
	"methods, statuses and headers": {needs: scripted, want: "client got 500", run: func(c *client) {
		for method, status := range map[string]int{"POST": 303, "PATCH": 409, "PUT": 500, "PROPPATCH": 207} {
			c.do(c.request(method, "a/caf%C3%A9?q=a%2Bb&q=", data(small), behaviour, "respond", "X-Status", fmt.Sprint(status),
				"X-Location", "/elsewhere", "Cookie", "a=1", "X-Twice", "1", "X-Twice", "2", "X-Empty", ""))
		}
	}},
	"a redirect to the service's own address": {needs: scripted, want: "client got 307",
		run: func(c *client) {
			c.do(c.request("PUT", "a/x", nil, behaviour, "respond", "X-Status", "307", "X-Location", c.service.url.String()+"/y"))
		},
		differences: []difference{{reason: "the client must come back through the proxy", old: ` Location:\[\S+/y]`, new: " Location:[/y]"}},
	},
	"a gateway's error": {needs: scripted, want: "client got 503",
		run:         func(c *client) { c.do(c.request("PUT", "a/x", data(small), behaviour, "respond", "X-Status", "503")) },
		differences: []difference{{reason: "a service behind the gateway may still be running it", when: guarded, quarantine: true}},
	},
	"an early hint": {needs: exposed, want: "client got 103", run: func(c *client) {
		conn, r := c.dial(), c.request("PUT", "a/x", data(small), behaviour, "hint")
		conn.send(c.text(r))
		conn.finish(r)
	}},
	"pipelined requests": {needs: scripted, want: stored, run: func(c *client) {
		conn, first, second := c.dial(), c.request("PUT", "a/1", data(small)), c.request("PUT", "b/2", data(small))
		head, body := c.text(first)
		nextHead, nextBody := c.text(second)
		conn.send(slices.Concat(head, body, nextHead, nextBody))
		conn.finish(first)
		conn.finish(second)
		c.noteStored(second)
	}},

	"Expect": {want: stored, run: func(c *client) {
		for _, size := range []int{small, large} {
			r := c.request("PUT", fmt.Sprint("a/", size), data(size))
			c.sendWhenAsked(r)
			c.noteStored(r)
		}
	}},
	"Expect, and a refusal": {want: refused, run: func(c *client) {
		c.do(c.request("PUT", "a/x", data(1)))
		for _, size := range []int{small, large, 8 << 20} {
			c.sendWhenAsked(c.request("PUT", "a/x", data(size), "If-None-Match", "*"))
		}
	}},
	"an early refusal": {scales: true, want: refused, run: func(c *client) {
		first := c.request("PUT", "a/x", data(1))
		c.do(first)
		for _, size := range slices.Repeat([]int{small, large, 8 << 20}, c.crowd) {
			c.sendRegardless(c.request("PUT", "a/x", data(size), "If-None-Match", "*"))
		}
		c.noteStored(first)
	}},
	"an early refusal that resets the connection": {scales: true, needs: exposed, want: refused, run: func(c *client) {
		for range 10 * c.crowd {
			c.sendRegardless(c.request("PUT", "a/x", data(2<<20), behaviour, "refuse and reset"))
		}
	}},

	"trailers": {needs: exposed, want: `X-Unannounced(?s:.*)read the trailers \[X-Sum`, run: func(c *client) {
		r := c.request("PUT", "a/x", data(large), behaviour, "trailers")
		r.ContentLength, r.Trailer = -1, http.Header{"X-Sum": {"7"}}
		c.upload(r)
	}},
	"a trailer that was not announced": {needs: exposed, want: "X-Late",
		run: func(c *client) {
			conn, r := c.dial(), c.request("PUT", "a/x", data(small))
			r.ContentLength, r.Trailer = -1, http.Header{"X-Sum": {"7"}}
			head, body := c.text(r)
			conn.send(head, bytes.Replace(body, []byte("X-Sum: 7\r\n"), []byte("X-Late: 1\r\nX-Sum: 7\r\n"), 1))
			conn.finish(r)
		},
		differences: []difference{{reason: "it could override a header that the proxy has checked", old: `X-Late:\[1] `}},
	},

	"a response during the upload": {needs: duplex, want: "client got 200, 204800 bytes", run: func(c *client) {
		body, feed := io.Pipe()
		context.AfterFunc(c.ctx, func() { feed.Close() })
		r := c.request("PUT", "a/x", nil, behaviour, "echo")
		r.Body, r.ContentLength = body, -1
		piece := data(10 << 10)
		go feed.Write(piece)
		resp := c.begin(r)
		var echoed bytes.Buffer
		for i := range 20 { // each piece waits for the echo of the previous one
			if i > 0 {
				go feed.Write(piece)
			}
			_, err := io.CopyN(&echoed, resp.Body, int64(len(piece)))
			c.check(err)
		}
		feed.Close()
		defer resp.Body.Close()
		resp.Body = io.NopCloser(io.MultiReader(&echoed, resp.Body))
		c.noteResponse(r.label(), resp)
	}},
	"a response during the upload, from a service that relies on HTTP 2": {needs: exposed | http2, want: "service read 51200 bytes",
		run: func(c *client) {
			for _, size := range []int{50 << 10, large} {
				c.do(c.request("PUT", fmt.Sprint("a/", size), data(size), behaviour, "echo as with HTTP/2"))
			}
		},
		differences: []difference{{reason: "--s3 implies --http1", when: func(p *proxy) bool { return p.s3 }, unsupported: true}},
	},

	"an upgrade in which the client closes first": {needs: exposed, want: "client read 204800 bytes", run: func(c *client) {
		conn := c.upgrade("tunnel")
		conn.send(data(tunnelSize))
		conn.closeWrite()
		c.note("client read %s", describeBody(conn.in))
	}},
	"an upgrade in which the service closes first": {needs: exposed, want: "service read 204800 bytes", run: func(c *client) {
		conn := c.upgrade("tunnel that closes first")
		c.note("client read %s", describeBody(conn.in))
		conn.send(data(tunnelSize))
		conn.closeWrite()
	}},
	"a half-close after a write": {needs: exposed, want: stored,
		run: func(c *client) {
			c.do(c.request("PUT", "a/first", nil)) // a token that the cluster has not confirmed yet would have only 250 ms
			for _, size := range []int{small, large} {
				conn, r := c.dial(), c.request("PUT", fmt.Sprint("a/", size), data(size))
				conn.send(c.text(r))
				conn.closeWrite()
				conn.finish(r)
				c.noteStored(r)
			}
		},
		differences: []difference{{reason: "as after a read", when: func(p *proxy) bool { return p.exempt }, unsupported: true}},
	},
	"a half-close after a read": {needs: exposed, want: "client got 404",
		run: func(c *client) {
			conn, r := c.dial(), c.request("GET", "a/x", nil, behaviour, "outlast the client's side")
			conn.send(c.text(r))
			c.awaitStall()
			conn.closeWrite()
			conn.finish(r)
		},
		differences: []difference{{reason: "it looks like a disconnect, which cancels a request without a token",
			old: "client got 404.*", new: "client got the proxy's 502"}},
	},
	"a client that leaves in mid-upload": {needs: exposed, want: "service read a broken body",
		run: func(c *client) {
			conn, r := c.dial(), c.request("POST", "a/x", data(large), behaviour, "announce")
			r.ContentLength = -1
			head, body := c.text(r)
			conn.send(head, body[:large/2])
			c.awaitStall()
			conn.Close()
		},
		differences: []difference{stillRunning},
	},
	"a response that breaks off": {needs: exposed, want: "client got 200, a broken body",
		run:         func(c *client) { c.do(c.request("PUT", "a/x", nil, behaviour, "break off")) },
		differences: []difference{stillRunning},
	},

	"a slow writer": {want: stored, run: func(c *client) {
		for _, size := range []int{10 << 10, 100 << 10} {
			r := c.request("PUT", fmt.Sprint("a/", size), data(size))
			r.Body = slowly{r.Body}
			c.upload(r)
		}
	}},
	"an upload that pauses": {needs: patient, slow: true, want: stored,
		run: func(c *client) {
			c.together(2, func(c *client, i int) {
				conn, r := c.dial(), c.request("PUT", fmt.Sprint("a/", i), data([]int{small, large}[i]))
				head, body := c.text(r)
				conn.send(head, body[:len(body)/2])
				time.Sleep(35 * time.Second)
				conn.send(body[len(body)/2:])
				conn.finish(r)
				c.noteStored(r)
			})
		},
	},
	"a retry beside its lost attempt": {needs: exposed, slow: true, want: stored,
		run: func(c *client) {
			conn, lost := c.dial(), c.request("PUT", "a/x", data(large), behaviour, "announce")
			head, body := c.text(lost)
			conn.send(head, body[:large/2])
			c.awaitStall()
			retry := c.request("PUT", "a/x", data(large))
			c.do(retry)
			conn.Close()
			c.noteStored(retry)
		},
		differences: []difference{{reason: "only an upload to a store can be cut", quarantine: true,
			when: func(p *proxy) bool { return guarded(p) && !p.s3 }}},
	},
	"a service that reads slowly": {needs: scripted, want: stored, run: func(c *client) {
		c.upload(c.request("PUT", "a/x", data(large), behaviour, "read slowly"))
	}},
	"many slow writers": {scales: true, want: stored, run: func(c *client) {
		// Encoding them all can outlast the proxy's timeout for headers, so it comes before the first dial.
		n := 56 * c.crowd
		requests, heads, bodies, all := make([]*request, n), make([][]byte, n), make([][]byte, n), newBarrier(n)
		for i := range n {
			requests[i] = c.encode("signed chunks", "PUT", fmt.Sprint("a/", i), data(100<<10))
			heads[i], bodies[i] = c.text(requests[i])
		}
		c.together(n, func(c *client, i int) {
			arrive := sync.OnceFunc(all.Done)
			defer arrive()
			conn, r, body := c.dial(), requests[i], bodies[i]
			conn.send(heads[i], body[:len(body)/2])
			arrive()
			c.stall(all)
			conn.send(body[len(body)/2:])
			conn.finish(r)
			c.noteStored(r)
		})
	}},
	"many slow readers": {scales: true, want: `GET a/x: client got 200, \d{7} bytes`, run: func(c *client) {
		c.do(c.request("PUT", "a/x", data(min(c.crowd, 6)<<20)))
		all := newBarrier(15 * c.crowd)
		c.together(15*c.crowd, func(c *client, _ int) {
			arrive := sync.OnceFunc(all.Done)
			defer arrive()
			conn, r := c.dial(), c.request("GET", "a/x", nil)
			conn.send(c.text(r))
			resp := conn.next(r)
			arrive()
			c.stall(all)
			c.noteResponse(r.label(), resp)
		})
	}},
	"more requests than workers": {scales: true, want: stored, run: func(c *client) {
		c.together(6*c.crowd, func(c *client, i int) {
			c.upload(c.request("PUT", fmt.Sprint("a/", i), data(3<<20), behaviour, "queue"))
		})
	}},
	"a neighbour whose service stalls": {needs: scripted, want: stored, run: func(c *client) {
		c.together(2, func(c *client, i int) {
			if i == 0 {
				c.upload(c.request("PUT", "a/x", data(2<<20), behaviour, "stall"))
			} else {
				c.awaitStall()
				c.upload(c.request("PUT", "b/x", data(2<<20), behaviour, "resume"))
			}
		})
	}},
	"a neighbour whose client stalls": {want: stored, run: func(c *client) {
		c.do(c.request("PUT", "a/x", data(5<<20)))
		reader, download := c.dial(), c.request("GET", "a/x", nil)
		reader.send(c.text(download))
		resp := reader.next(download)
		writer, upload := c.dial(), c.request("PUT", "a/y", data(large))
		head, body := c.text(upload)
		writer.send(head, body[:large/2])

		c.upload(c.request("PUT", "b/x", data(large)))
		c.do(c.request("GET", "b/x", nil))

		c.noteResponse(download.label(), resp)
		writer.send(body[large/2:])
		writer.finish(upload)
		c.noteStored(upload)
	}},

	"a service that retires each connection": {needs: exposed, want: stored, run: func(c *client) {
		for i, size := range slices.Repeat([]int{0, small, large}, 3) {
			c.upload(c.request("PUT", fmt.Sprint("a/", i), data(size), behaviour, "retire"))
		}
	}},
	"a service that retires busy connections": {needs: retiring, want: "client got 200", run: func(c *client) {
		c.together(4, func(c *client, i int) {
			for range 2000 {
				c.do(c.request("PUT", fmt.Sprint("a/", i), data(small)))
			}
		})
	}},
}

func init() {
	for encoding := range s3test.Encodings {
		conversations["uploads, "+encoding] = conversation{want: stored, run: func(c *client) {
			for _, size := range sizes {
				c.upload(c.encode(encoding, "PUT", fmt.Sprint("a/", size), data(size)))
			}
		}}
	}
}
