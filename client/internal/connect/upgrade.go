package connect

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"time"

	"github.com/gorilla/websocket"

	"github.com/highwater/highwater/httpapi/wire"
)

// maxRefusal limits how much of a refused upgrade's response is read, in bytes.
const maxRefusal = 64 << 10

var errRefused = errors.New("the socket was refused")

// at returns the URL of a path on an endpoint's host.
func at(endpoint *url.URL, path string) *url.URL {
	return &url.URL{Scheme: endpoint.Scheme, Host: endpoint.Host, Path: path}
}

// upgrade turns one of the pool's HTTP connections into a WebSocket. If the node refuses, the connection stays in the
// pool.
func (p *Pool) upgrade(ctx context.Context, endpoint *url.URL, authorization string) (*socket, error) {
	h := &handshake{ctx: ctx, pool: p, url: at(endpoint, wire.SocketPath), authorization: authorization}
	resp, _, err := h.send(http.MethodHead, http.Header{protocolHeader: {wire.SocketProtocol}})
	if err != nil {
		return nil, err
	}
	resp.Body.Close()
	if resp.Header.Get(protocolHeader) != wire.SocketProtocol {
		return nil, errRefused
	}
	dialer := websocket.Dialer{
		NetDial: func(string, string) (net.Conn, error) { return h, nil }, Subprotocols: []string{wire.SocketProtocol},
	}
	conn, _, err := dialer.Dial("ws://"+endpoint.Host+wire.SocketPath, nil)
	if err != nil {
		return nil, err
	}
	conn.SetReadLimit(maxSocketResponse)
	return &socket{conn: conn, raw: h.Conn, replies: make(chan reply, 1)}, nil
}

const protocolHeader = "Sec-Websocket-Protocol"

// handshake is a net.Conn that lets package websocket upgrade one of net/http's pooled connections. Package websocket
// writes its upgrade request to a net.Conn, but net/http hands a connection over only if net/http has sent the upgrade
// request. So handshake captures the request that websocket writes, and sends it through net/http. From then on, it
// wraps the connection that net/http has handed over.
type handshake struct {
	net.Conn // nil until the node has accepted

	ctx           context.Context
	pool          *Pool
	url           *url.URL
	authorization string
	request       bytes.Buffer
	incoming      io.Reader
}

func (h *handshake) Write(b []byte) (int, error) {
	if h.Conn == nil {
		return h.request.Write(b)
	}
	return h.Conn.Write(b)
}

func (h *handshake) Read(b []byte) (int, error) {
	if h.Conn == nil {
		if err := h.switchProtocols(); err != nil {
			return 0, err
		}
	}
	return h.incoming.Read(b)
}

func (h *handshake) SetDeadline(t time.Time) error {
	if h.Conn == nil {
		return nil // there is no connection yet, and h.ctx already limits the handshake
	}
	return h.Conn.SetDeadline(t)
}

func (h *handshake) Close() error {
	if h.Conn == nil {
		return nil
	}
	return h.Conn.Close()
}

func (h *handshake) switchProtocols() error {
	r, err := http.ReadRequest(bufio.NewReader(&h.request))
	if err != nil {
		return err
	}
	// Lower case hides the header from net/http, which would otherwise open a new connection for a WebSocket.
	r.Header["upgrade"] = r.Header["Upgrade"]
	delete(r.Header, "Upgrade")
	resp, conn, err := h.send(http.MethodGet, r.Header)
	if err != nil {
		return err
	}
	if _, switched := resp.Body.(io.Writer); !switched {
		defer resp.Body.Close()
		_, _ = io.CopyN(io.Discard, resp.Body, maxRefusal) // drain the body, so that net/http can reuse the connection
		return errRefused
	}
	head := bytes.NewBufferString("HTTP/1.1 101 Switching Protocols\r\n")
	_ = resp.Header.Write(head) // a buffer cannot fail
	head.WriteString("\r\n")
	h.Conn, h.incoming = conn, io.MultiReader(head, resp.Body)
	return nil
}

// send sends the handshake request, with the connection's local and remote addresses in a header. It returns the
// response and the connection.
func (h *handshake) send(method string, header http.Header) (_ *http.Response, conn net.Conn, _ error) {
	if h.authorization != "" {
		header.Set("Authorization", h.authorization)
	}
	ctx := httptrace.WithClientTrace(h.ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		conn = got.Conn
		header.Set(wire.SocketEnds, conn.LocalAddr().String()+" "+conn.RemoteAddr().String())
	}})
	resp, err := h.pool.RoundTrip((&http.Request{Method: method, URL: h.url, Header: header}).WithContext(ctx))
	return resp, conn, err
}
