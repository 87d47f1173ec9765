package conversations

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/test/internal/s3test"
)

// client is one party of a conversation. Its requests name objects as RESOURCE/NAME.
type client struct {
	*transcript
	ctx       context.Context
	service   *service
	proxy     *proxy // nil for a direct connection
	run       string // keeps each run's objects apart
	user      string // in the URL of an HTTP proxy
	crowd     int    // multiplies the number of clients, or of requests
	transport *http.Transport
}

// hold runs a conversation, through p unless that is nil, and returns its transcript.
func hold(t *testing.T, c conversation, s *service, p *proxy, crowd int) string {
	ctx, cancel := context.WithTimeout(t.Context(), *patience)
	defer cancel()
	first := &client{transcript: new(transcript), ctx: ctx, service: s, proxy: p, run: "run-" + rand.Text(), user: "fence",
		crowd: crowd}
	finish := s.handler.record(first.run, first.transcript)
	first.together(1, func(party *client, _ int) { c.run(party) })
	finish(ctx)
	if ctx.Err() != nil {
		first.note("%s: it did not finish", failed)
	}
	return first.String()
}

// together runs clients that have their own connections.
func (c *client) together(n int, run func(c *client, i int)) {
	var running sync.WaitGroup
	for i := range n {
		party := *c
		party.transport = c.service.transport()
		if c.proxy != nil && c.proxy.s3 {
			party.transport.Proxy = http.ProxyURL(c.proxy.url)
		}
		running.Go(func() {
			defer party.transport.CloseIdleConnections()
			run(&party, i)
		})
	}
	running.Wait()
}

// check ends this client's part if err is set.
func (c *client) check(err error) {
	if err != nil {
		c.note("%s: %v", failed, err)
		runtime.Goexit()
	}
}

var noise = sync.OnceValue(func() []byte {
	data := make([]byte, 9<<20)
	mathrand.NewChaCha8([32]byte{}).Read(data)
	return data
})

// data returns the same bytes in every run.
func data(size int) []byte { return noise()[size%251:][:size] }

var credentials = s3test.Key{ID: s3test.AccessKey, Secret: s3test.SecretKey}

// request is signed as for S3, which other services ignore.
type request struct {
	*http.Request
	name       string
	data, wire []byte // the body before and after its encoding
}

func (r *request) label() string { return r.Method + " " + r.name }

// encode makes a request for the service itself. header has pairs of names and values.
func (c *client) encode(encoding, method, name string, data []byte, header ...string) *request {
	resource, key, _ := strings.Cut(name, "/")
	r, err := http.NewRequestWithContext(c.ctx, method, fmt.Sprintf("%s/%s/%s/%s/%s", c.service.url, bucket, resource, c.run, key),
		bytes.NewReader(data))
	c.check(err)
	r.Header.Set("User-Agent", "test") // the default names the version of HTTP
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	r = s3test.Encodings[encoding](credentials, r, data)
	wire := data
	if strings.Contains(encoding, "chunks") {
		wire, err = io.ReadAll(r.Body)
		c.check(err)
		r.Body = io.NopCloser(bytes.NewReader(wire))
	}
	r.GetBody = nil // a retry would hide a failure
	return &request{r, name, data, wire}
}

func (c *client) request(method, name string, data []byte, header ...string) *request {
	return c.encode("unsigned", method, name, data, header...)
}

// route addresses a request to the proxy, if there is one, and adds its token.
func (c *client) route(r *request) {
	if c.proxy == nil {
		return
	}
	resource, _, _ := strings.Cut(r.name, "/")
	token := c.proxy.tokens[resource]
	r.Host = r.URL.Host
	if c.proxy.s3 {
		r.URL.Scheme = "http"
		r.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(c.user+":"+token)))
	} else {
		r.URL.Scheme, r.URL.Host = c.proxy.url.Scheme, c.proxy.url.Host
		r.Header.Set("Fencing-Token", token)
	}
}

// begin returns when the response's headers have arrived. Without a proxy, it uses HTTP/2 if the service offers it.
func (c *client) begin(r *request) *http.Response {
	c.route(r)
	resp, err := c.transport.RoundTrip(r.Request)
	c.check(err)
	return resp
}

func (c *client) do(r *request) { c.noteResponse(r.label(), c.begin(r)) }

// upload also notes what the service has stored.
func (c *client) upload(r *request) {
	c.do(r)
	c.noteStored(r)
}

// noteStored asks the service directly. A store decodes a body, and other services keep it as it is.
func (c *client) noteStored(r *request) {
	resp, err := c.service.direct.RoundTrip(c.request("GET", r.name, nil, behaviour, "inspect").Request)
	c.check(err)
	defer resp.Body.Close()
	want := r.wire
	if c.service.has(store) {
		want = r.data
	}
	switch got := describeBody(resp.Body); {
	case resp.StatusCode == http.StatusNotFound:
		c.note("%s: service stored nothing", r.label())
	case got == describeBody(bytes.NewReader(want)):
		c.note("%s: service stored all %d bytes", r.label(), len(r.data))
	default:
		c.note("%s: service stored other data, %s", r.label(), got)
	}
}

// connection is for conversations that net/http's client cannot hold. It always uses HTTP/1.1.
type connection struct {
	net.Conn
	in *bufio.Reader
	c  *client
}

// dial opens a connection that ends with the conversation.
func (c *client) dial() *connection {
	target := c.service.url
	if c.proxy != nil {
		target = c.proxy.url
	}
	socket, err := new(net.Dialer).DialContext(c.ctx, "tcp", target.Host)
	c.check(err)
	context.AfterFunc(c.ctx, func() { socket.Close() })
	conn := socket
	if target.Scheme == "https" {
		conn = tls.Client(socket, &tls.Config{RootCAs: c.service.roots, ServerName: target.Hostname()})
	}
	return &connection{conn, bufio.NewReader(conn), c}
}

// text returns the bytes of a request.
func (c *client) text(r *request) (head, body []byte) {
	c.route(r)
	var text bytes.Buffer
	if c.proxy != nil && c.proxy.s3 {
		c.check(r.WriteProxy(&text))
	} else {
		c.check(r.Write(&text))
	}
	end := bytes.Index(text.Bytes(), []byte("\r\n\r\n")) + 4
	return text.Bytes()[:end], text.Bytes()[end:]
}

func (conn *connection) send(pieces ...[]byte) {
	for _, piece := range pieces {
		_, err := conn.Write(piece)
		conn.c.check(err)
	}
}

func (conn *connection) closeWrite() {
	conn.c.check(conn.Conn.(interface{ CloseWrite() error }).CloseWrite())
}

// next returns the next response, which may be an interim one.
func (conn *connection) next(r *request) *http.Response {
	resp, err := http.ReadResponse(conn.in, r.Request)
	conn.c.check(err)
	return resp
}

// finish notes the responses up to the final one. HTTP allows any number of 100 Continue.
func (conn *connection) finish(r *request) {
	for status := 0; status < http.StatusOK; {
		resp := conn.next(r)
		status = resp.StatusCode
		if status != http.StatusContinue {
			conn.c.noteResponse(r.label(), resp)
		}
	}
}

// slowly pauses before each small read.
type slowly struct{ io.ReadCloser }

func (s slowly) Read(p []byte) (int, error) {
	time.Sleep(time.Millisecond)
	return s.ReadCloser.Read(p[:min(len(p), 3000)])
}
