package direct

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"time"
)

// maxHeader limits the bytes that are read before a response's body, including informational responses.
const maxHeader = 1 << 20

var errHeaderTooLarge = errors.New("response header exceeds 1 MiB")

// conn is a connection that carries one request at a time.
type conn struct {
	pool      *pool
	socket    net.Conn
	stream    net.Conn // socket, or TLS over it
	close     func()   // closes socket, which unlike closing TLS never blocks
	out       []byte   // the encoded request
	source    io.LimitedReader
	r         *bufio.Reader
	idleSince time.Time
}

func newConn(p *pool, socket, stream net.Conn) *conn {
	c := &conn{pool: p, socket: socket, stream: stream, close: func() { socket.Close() }}
	c.source.R, c.r = stream, bufio.NewReader(&c.source)
	return c
}

// exchange sends c.out and reads the response's header. After an error, the connection is closed.
func (c *conn) exchange(ctx context.Context) (*http.Response, error) {
	detach := context.AfterFunc(ctx, c.close)
	// Even if the write fails, the server may have said why: with a response, or a TLS alert.
	_, sendErr := c.stream.Write(c.out)
	resp, err := c.readHeader()
	if err != nil {
		detach()
		c.close()
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	reusable := sendErr == nil && !resp.Close && resp.StatusCode != http.StatusSwitchingProtocols
	resp.Body = &body{conn: c, ctx: ctx, detach: detach, parsed: resp.Body, reusable: reusable}
	return resp, nil
}

// readHeader skips informational responses.
func (c *conn) readHeader() (*http.Response, error) {
	c.source.N = maxHeader
	for {
		resp, err := http.ReadResponse(c.r, nil)
		if err != nil && c.source.N == 0 {
			return nil, errHeaderTooLarge
		}
		if err != nil || resp.StatusCode/100 != 1 || resp.StatusCode == http.StatusSwitchingProtocols {
			c.source.N = math.MaxInt64
			return resp, err
		}
	}
}

// body is a response's body. It owns the connection until it is closed.
type body struct {
	conn     *conn // nil after Close
	ctx      context.Context
	detach   func() bool // false if the context's end has closed the connection
	parsed   io.Reader   // never closed, because that would read a stream to its end
	reusable bool
	complete bool
}

func (b *body) Read(p []byte) (int, error) {
	if b.conn == nil {
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := b.parsed.Read(p)
	if err == io.EOF {
		b.complete = true
	} else if err != nil {
		err = cmp.Or(context.Cause(b.ctx), err)
	}
	return n, err
}

// Close keeps the connection only if exactly the response was read. Anything more would be taken for the next one.
func (b *body) Close() error {
	c := b.conn
	if c == nil {
		return nil
	}
	b.conn = nil
	if b.detach() && b.reusable && b.complete && c.r.Buffered() == 0 {
		c.pool.put(c)
	} else {
		c.close()
	}
	return nil
}
