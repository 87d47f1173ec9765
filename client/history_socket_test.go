package client_test

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/highwater/highwater/httpapi/wire"
)

// hijacked is the http.ResponseWriter of a handshake.
type hijacked struct {
	http.ResponseWriter
	conn net.Conn
}

func (h hijacked) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return h.conn, bufio.NewReadWriter(bufio.NewReader(h.conn), bufio.NewWriter(h.conn)), nil
}

// serveSocket accepts a handshake, and serves the socket. It reports whether the connection continues with HTTP.
func (n *simulatedNetwork) serveSocket(node *simulatedNode, conn *simulatedConn, handshake *http.Request) (toHTTP bool) {
	socket, err := (&websocket.Upgrader{Subprotocols: []string{wire.SocketProtocol}}).Upgrade(hijacked{conn: conn}, handshake, nil)
	if err != nil {
		return false
	}
	control := func(kind int, data []byte) bool {
		time.Sleep(time.Millisecond)
		return n.response(node, conn) != nil && socket.WriteControl(kind, data, time.Time{}) == nil
	}
	socket.SetPingHandler(func(string) error { control(websocket.PongMessage, nil); return nil })
	socket.SetCloseHandler(func(code int, _ string) error {
		toHTTP = control(websocket.CloseMessage, websocket.FormatCloseMessage(code, ""))
		return nil
	})
	for {
		_, message, err := socket.ReadMessage()
		if err != nil {
			if !toHTTP {
				io.Copy(io.Discard, conn) // a silent node does not close either
			}
			return toHTTP
		}
		sent, _ := wire.ReadSocketRequest(message)
		r, _ := http.NewRequest(sent.Method, sent.Target, bytes.NewReader(sent.Body))
		if resp := n.execute(node, conn, r); resp != nil {
			body, _ := io.ReadAll(resp.Body)
			socket.WriteMessage(websocket.BinaryMessage, append(wire.AppendSocketResponse(nil, resp.StatusCode, resp.Header), body...))
		}
	}
}

func TestForgottenSocketsStallOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, frontEnd{list: true}, 0, true)
		h.useOnlySockets(4)
		h.network.change(func(node *simulatedNode) {
			for _, conn := range node.connections {
				conn.forgotten.Store(true)
			}
		}, allNodes...)
		stalls := 0
		for range 8 {
			began := time.Now()
			h.write(1)
			if time.Since(began) > 100*time.Millisecond {
				stalls++
			}
			h.client.Prefer(0) // as when it finds the leader there
		}
		if stalls != 1 {
			t.Errorf("%d writes stalled, want 1", stalls)
		}
	})
}

func TestSocketsThatStillWorkOutlastAnothersSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, frontEnd{list: true}, 0, true)
		h.useOnlySockets(2)
		h.network.change(func(node *simulatedNode) { node.admission = ignores }, allNodes...)
		h.network.change(func(node *simulatedNode) { node.connections[0].forgotten.Store(true) }, 0)
		h.write(2)
		time.Sleep(45 * time.Second)
		h.write(1)
	})
}
