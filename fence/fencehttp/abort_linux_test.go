package fencehttp_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
)

// deafService neither reads a request nor responds.
type deafService struct{ arrived, aborted chan struct{} }

func (s deafService) RoundTrip(r *http.Request) (*http.Response, error) {
	close(s.arrived)
	<-r.Context().Done()
	close(s.aborted)
	return nil, r.Context().Err()
}

func TestDisconnectIsNoticedBehindAnUnreadBody(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	for _, path := range []string{"/invoices/B", "/search"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			s := deafService{make(chan struct{}), make(chan struct{})}
			p := start(t, newService(t), func(c *fencehttp.Config) { c.Transport, c.Quarantine = s, time.Millisecond })
			p.serve()
			conn := p.dial(line("POST", path, "Fencing-Token: 42", "Content-Length: 1000000") + strings.Repeat("x", 10_000))
			receive(t, s.arrived)
			conn.Close()
			receive(t, s.aborted)
			p.awaitLimit("abandoned_request")
		})
	}
}

func TestUpgradedStreamOutlastsItsClientsLastByte(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	s := newService(t)
	p := start(t, s, func(c *fencehttp.Config) { c.Quarantine = time.Millisecond })
	p.serve()
	arrived, proceed := make(chan struct{}), make(chan struct{})
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			close(arrived)
			<-s.over
			return
		}
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: feed\r\n\r\n")
		<-proceed
		io.WriteString(conn, "news")
	}
	stream := p.dial(line("GET", "/feed", "Connection: Upgrade", "Upgrade: feed")).(*net.TCPConn)
	in := bufio.NewReader(stream)
	wantResponse(t, in, http.StatusSwitchingProtocols)
	stream.CloseWrite()

	// The abort of a later request shows that the time for the stream's has passed.
	later := p.dial(line("PUT", "/invoices/B", "Fencing-Token: 42"))
	receive(t, arrived)
	later.Close()
	p.awaitLimit("abandoned_request")
	close(proceed)
	if got, err := io.ReadAll(in); string(got) != "news" {
		t.Errorf("the stream delivered %q, %v; want news", got, err)
	}
}
