package httpapi

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/internal/testhooks"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func wantSockets(t *testing.T, s *Server, n int64) {
	t.Helper()
	testkit.Until(t, "the number of sockets to settle", func() bool { return s.api.sockets.count.Load() == n })
}

// The client's net/http must upgrade a connection that it has, and take it back, with or without TLS.
func TestOneConnectionCarriesSocketsAndHTTPInTurn(t *testing.T) {
	for _, secure := range []bool{false, true} {
		p := newTap(t, Config{Authority: &fake{}}, secure)
		p.config.OneAttempt = true
		c := p.connect(t)
		large := lease.BatchRequest{}
		for range 100 {
			release := &lease.ReleaseRequest{Resource: strings.Repeat("a", 200), Token: 1}
			large.Operations = append(large.Operations, lease.Operation{Release: release})
		}
		testkit.Must(t, nextValue(t.Context(), c))
		for _, needsHTTP := range []func() error{
			func() error { _, err := c.Get(t.Context(), "a"); return err },
			func() error { _, err := c.Batch(t.Context(), large); return err },
		} {
			testhooks.OpenSockets(c)
			testkit.Must(t, nextValue(t.Context(), c))
			wantSockets(t, p.Server, 1)
			testkit.Must(t, needsHTTP())
			wantSockets(t, p.Server, 0)
		}
		if n := p.accepted.Load(); n != 1 {
			t.Errorf("the client opened %d connections, want 1", n)
		}
	}
}

func TestSocketsDoNotBringANodeToItsConnectionLimit(t *testing.T) {
	const clients, limit = 135, 150
	p := newTap(t, Config{Authority: &fake{}, MaxConnections: limit}, false)
	p.config.OneAttempt = true // a hedge would open a connection
	var running sync.WaitGroup
	for i := range clients {
		c := p.connect(t)
		work := func() {
			for range 30 {
				if err := nextValue(t.Context(), c); err != nil {
					t.Error(err)
				}
			}
		}
		if i < limit/3 { // before the node refuses sockets
			work()
		}
		running.Go(work)
	}
	running.Wait()
	// On a busy machine, net/http replaces a few connections whose writer it has not heard from in time.
	if p.api.sockets.count.Load() == 0 || p.accepted.Load() >= limit || p.api.limits.Counts()[overload.Connections] > 0 {
		t.Errorf("%d clients opened %d connections, with %d sockets, and reached the limits %v; want about one each, and no limit",
			clients, p.accepted.Load(), p.api.sockets.count.Load(), p.api.limits.Counts())
	}
}

func TestOpenConnectionsOutliveTheNodesCertificate(t *testing.T) {
	for _, sockets := range []bool{false, true} {
		p := newTap(t, Config{Authority: &fake{}}, true)
		var years atomic.Int64
		p.config.TLS.Time = func() time.Time { return time.Now().AddDate(int(years.Load()), 0, 0) }
		p.config.RetryFor = 200 * time.Millisecond
		c := p.connect(t)
		testkit.Must(t, nextValue(t.Context(), c))
		if sockets {
			testhooks.OpenSockets(c)
		}
		years.Store(100)
		_, err := c.Get(t.Context(), "a")
		testkit.Must(t, err)
		// A stream has its own connections, so it fails, and tries again on new ones.
		for _, err := range c.Events(t.Context(), client.EventsRequest{}, nil) {
			if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
				t.Errorf("a new connection got %v, want a rejected certificate", err)
			}
		}
		testkit.Must(t, nextValue(t.Context(), c))
	}
}

// leaveSocket asks the node to continue over HTTP, and checks its close code.
func leaveSocket(t *testing.T, conn *websocket.Conn, want string) net.Conn {
	t.Helper()
	testkit.Must(t, conn.WriteMessage(websocket.CloseMessage, websocket.FormatCloseMessage(wire.SocketToHTTP, "")))
	wantMessage(t, conn, want)
	return conn.NetConn()
}

const closedToHTTP = "websocket: close 4001"

// The client may keep the connection for a later request, and a holder may have no other.
func TestFormerSocketIsIdleUntilItsFirstRequest(t *testing.T) {
	s := NewServer(Config{Authority: &fake{}, Cluster: cluster})
	s.http.ReadHeaderTimeout = 500 * time.Millisecond
	addr := listen(t, s)
	conn := leaveSocket(t, dialSocket(t, addr, ""), closedToHTTP)
	wantSockets(t, s, 0)
	unused, err := net.Dial("tcp", addr)
	testkit.Must(t, err)
	defer unused.Close()
	io.Copy(io.Discard, unused) // until the timeout of a new connection
	_, err = io.WriteString(conn, "GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
	testkit.Must(t, err)
	if got, err := io.ReadAll(conn); !strings.Contains(string(got), "\nhighwater_http_sockets 0\n") {
		t.Errorf("got %q, %v, want the metrics, with no socket", got, err)
	}
	testkit.Until(t, "the connections to close", func() bool { return s.api.limits.Usage().Connections == 0 })
}

func TestStoppingNodeTakesNoConnectionBack(t *testing.T) {
	s := NewServer(Config{Authority: &fake{}, Cluster: cluster})
	addr := listen(t, s)
	before, after := leaveSocket(t, dialSocket(t, addr, ""), closedToHTTP), dialSocket(t, addr, "")
	stopped := make(chan error, 1)
	go func() { stopped <- s.Shutdown(context.Background()) }()
	if _, err := before.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("an idle connection got %v, want it closed", err)
	}
	leaveSocket(t, after, closedUnread).Close()
	testkit.Must(t, <-stopped)
}

func TestOpenSocketsAreCounted(t *testing.T) {
	_, addr := serve(t)
	wantGauge := func(value string) {
		t.Helper()
		testkit.Until(t, "the gauge to be "+value, func() bool {
			resp, err := http.Get("http://" + addr + "/metrics")
			testkit.Must(t, err)
			defer resp.Body.Close()
			metrics, _ := io.ReadAll(resp.Body)
			return strings.Contains(string(metrics), "\nhighwater_http_sockets "+value)
		})
	}
	first, second := dialSocket(t, addr, ""), dialSocket(t, addr, "")
	defer second.Close()
	wantGauge("2")
	first.Close()
	wantGauge("1")
}
