package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/lease"
)

// closeLinger is how long the node waits for the client to close a WebSocket, after sending its own close code. Closing
// with unread data would reset the TCP connection. The client could then miss the close code, which says that its last
// request was not executed.
const closeLinger = 500 * time.Millisecond

// socket serves one WebSocket. It passes each message to the API's ServeHTTP as a request, so the message is
// authenticated, authorized, audited and counted like any other request. socket is the http.ResponseWriter of those
// requests.
type socket struct {
	api    *api
	conn   *websocket.Conn
	limits overload.Socket
	cancel context.CancelFunc // cancels the context of the socket's requests
	used   atomic.Bool        // a request has arrived since the last check for idleness
	// toHTTP means that the client continues over HTTP on this connection. It is set before read returns.
	toHTTP bool

	// Each request reuses the following fields.
	request                http.Request
	authorization, sentKey [1]string
	body                   messageBody
	header                 http.Header
	response               *buffer
}

type messageBody struct{ bytes.Reader }

func (*messageBody) Close() error { return nil }

func newSocket(a *api, conn *websocket.Conn, handshake *http.Request) *socket {
	ctx, cancel := context.WithCancel(context.WithoutCancel(handshake.Context()))
	s := &socket{api: a, conn: conn, limits: overload.SocketIn(ctx), cancel: cancel, header: http.Header{}}
	s.request = *(&http.Request{Host: handshake.Host, RemoteAddr: handshake.RemoteAddr, Header: http.Header{}}).WithContext(ctx)
	conn.SetReadLimit(wire.MaxSocketRequest)
	conn.SetCloseHandler(s.closedByClient)
	return s
}

// closedByClient handles the client's close code. For wire.SocketToHTTP, it agrees to continue over HTTP on the same
// connection, unless the node is stopping and would not respond there.
func (s *socket) closedByClient(code int, _ string) error {
	if code == wire.SocketToHTTP && s.api.sockets.stopping.Err() == nil {
		s.toHTTP = s.sendClose(code) == nil
	}
	return nil
}

// sendClose sends a close code. Only the first call can succeed.
func (s *socket) sendClose(code int) error {
	return s.conn.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(code, ""), time.Now().Add(closeLinger))
}

// run serves the socket, and then closes its connection or returns it to net/http.
func (s *socket) run() {
	all := s.api.sockets
	defer context.AfterFunc(all.closing, func() { s.cancel(); s.conn.Close() })()
	all.count.Add(1)
	s.executeAll()
	all.count.Add(-1)
	if !s.toHTTP || !s.limits.ReturnToHTTP(all.stopping) {
		s.conn.Close()
	}
}

// executeAll executes requests until the client leaves, or the node ends the socket between two of them.
func (s *socket) executeAll() {
	wanted, retire := context.WithCancel(s.api.sockets.draining)
	defer retire()
	go s.retireIfIdle(wanted, retire)

	messages := make(chan *buffer)
	go s.read(messages)
	for retired := wanted.Done(); wanted.Err() == nil; {
		select {
		case message, open := <-messages:
			if !open || !s.exchange(message) {
				retire()
			}
		case <-retired:
		}
	}
	// SocketUnread promises the client that no request without a response was executed. That stays true if a response
	// could not be written, because after any failed write, sending the close code fails too.
	_ = s.sendClose(wire.SocketUnread)
	defer time.AfterFunc(closeLinger, func() { s.conn.Close() }).Stop()
	for message := range messages {
		message.free()
	}
}

// read sends the socket's messages to the channel. It keeps reading while a request is executed, and so cancels the
// request as soon as the client leaves.
func (s *socket) read(messages chan<- *buffer) {
	defer close(messages)
	defer s.cancel()
	var in bytes.Buffer
	for {
		_, frames, err := s.conn.NextReader()
		if err != nil {
			return
		}
		message := newBuffer()
		in = *bytes.NewBuffer(message.b)
		if _, err := in.ReadFrom(frames); err != nil {
			return
		}
		message.b, in = in.Bytes(), bytes.Buffer{}
		messages <- message
	}
}

// retireIfIdle calls retire, which ends the socket, once a whole polling interval has passed without a request. The
// interval is half of idleTimeout, so a socket is never idle for longer than idleTimeout.
func (s *socket) retireIfIdle(wanted context.Context, retire func()) {
	for ticks := time.Tick(s.api.socketIdle); ; {
		select {
		case <-wanted.Done():
			return
		case <-ticks:
			if !s.used.Swap(false) {
				retire()
			}
		}
	}
}

// exchange executes a request and sends the response. It reports whether the socket can take another request.
func (s *socket) exchange(message *buffer) bool {
	s.used.Store(true)
	s.response = newBuffer()
	s.limits.Begin()
	s.serve(message.b)
	crowded := s.limits.End()
	s.body.Reset(nil)
	message.free()
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout)) // never fails
	err := s.conn.WriteMessage(websocket.BinaryMessage, s.response.b)
	s.response.free()
	s.response = nil
	return err == nil && !crowded && s.header["Connection"] == nil
}

func (s *socket) serve(message []byte) {
	r := &s.request
	clear(r.Header)
	clear(s.header)
	sent, ok := wire.ReadSocketRequest(message)
	target, err := url.ParseRequestURI(sent.Target)
	if !ok || err != nil {
		r.Method, r.URL, r.Pattern = "", &url.URL{Path: wire.SocketPath}, wire.SocketPath
		s.api.fail(s, r, lease.BadRequest("", "a message must be a write to a lease, a sequence or a session, or a batch"))
		return
	}
	s.authorization[0], s.sentKey[0] = sent.Authorization, sent.IdempotencyKey
	if sent.Authorization != "" {
		r.Header["Authorization"] = s.authorization[:]
	}
	if sent.IdempotencyKey != "" {
		r.Header["Idempotency-Key"] = s.sentKey[:]
	}
	s.body.Reset(sent.Body)
	r.Method, r.URL, r.Body, r.ContentLength = sent.Method, target, &s.body, int64(len(sent.Body))
	s.api.ServeHTTP(s, r)
}

// Header implements http.ResponseWriter.
func (s *socket) Header() http.Header { return s.header }

// WriteHeader implements http.ResponseWriter.
func (s *socket) WriteHeader(status int) {
	s.response.b = wire.AppendSocketResponse(s.response.b[:0], status, s.header)
}

// Write implements http.ResponseWriter. It sends no implicit status, because every handler that a socket can reach
// calls WriteHeader first.
func (s *socket) Write(b []byte) (int, error) {
	s.response.b = append(s.response.b, b...)
	return len(b), nil
}
