package fencehttp_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
)

// refuseEarly responds with 403 once it has read what beginUpload sends.
func refuseEarly(w http.ResponseWriter, r *http.Request) {
	io.CopyN(io.Discard, r.Body, 10)
	w.Header().Set("Connection", "close")
	http.Error(w, "denied", http.StatusForbidden)
}

func (p *proxy) awaitMetric(line string) {
	p.t.Helper()
	testkit.Until(p.t, line, func() bool {
		return strings.Contains(p.request("GET", "/.highwater/fence/metrics", "", nil).body, line)
	})
}

func withS3(c *fencehttp.Config) { c.S3 = true }

func TestClientThatFreezesAfterARefusalDelaysNeitherASuccessorNorAStop(t *testing.T) {
	for name, change := range map[string]func(*fencehttp.Config){
		"guarded": func(*fencehttp.Config) {},
		"a store": withS3,
		"exempt":  func(c *fencehttp.Config) { c.Rules = append([]string{"* /invoices/B/lines/{n} => -"}, invoices[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			s.handler = refuseEarly
			p := start(t, s, change)
			p.serve()
			wantResponse(t, bufio.NewReader(p.beginUpload(s)), http.StatusForbidden)
			p.want("204", "POST", "/.highwater/fence/seal", "", token(43, "Fencing-Resource", "invoices/B"))
			p.dial(line("PUT", "/invoices/B", "Fencing-Token: 42", fmt.Sprint("Content-Length: ", uploadSize)) + "x")
			p.awaitMetric(`requests_total{result="rejected"} 1`)
			ctx, cancel := context.WithTimeout(t.Context(), long)
			defer cancel()
			testkit.Must(t, p.Shutdown(ctx))
		})
	}
}

func TestClientMayFinishARefusedUploadBeforeItReads(t *testing.T) {
	s := newService(t)
	s.handler = refuseEarly
	p := start(t, s)
	p.serve()
	conn := p.beginUpload(s)
	p.want("204", "POST", "/.highwater/fence/seal", "", token(43, "Fencing-Resource", "invoices/B"))
	for range uploadSize/10 - 1 {
		_, err := io.WriteString(conn, data(10))
		testkit.Must(t, err)
	}
	wantResponse(t, bufio.NewReader(conn), http.StatusForbidden)
}

func TestPauseEndsWithTheStoresConnection(t *testing.T) {
	s := newService(t)
	incompleteBody(s)
	p := start(t, s, withS3)
	p.serve()
	paused := p.beginUpload(s)
	s.CloseClientConnections()
	wantResponse(t, bufio.NewReader(paused), http.StatusBadGateway)
	if !p.reached("quarantine") || p.reached("cut_upload") {
		t.Errorf("quarantine %v, cut %v; want only a quarantine", p.reached("quarantine"), p.reached("cut_upload"))
	}
}

// With HTTP/2, a ResponseWriter panics if it is used after its handler has returned.
func TestRefusalReachesASilentClientOfAnHTTP2Server(t *testing.T) {
	s := newService(t)
	s.handler = refuseEarly
	front := httptest.NewUnstartedServer(start(t, s).Proxy)
	front.EnableHTTP2 = true
	front.StartTLS()
	defer front.Close()
	for range 20 {
		body, feed := io.Pipe()
		go io.WriteString(feed, data(10))
		r, err := http.NewRequestWithContext(t.Context(), "PUT", front.URL+"/invoices/B", body)
		testkit.Must(t, err)
		r.Header = token(42)
		resp, err := front.Client().Do(r)
		testkit.Must(t, err)
		feed.Close()
		if got, err := read(resp); err != nil || !got.is("403") || resp.ProtoMajor != 2 {
			t.Fatalf("the upload got %s %v, %v; want 403 with HTTP/2", resp.Proto, got, err)
		}
		resp.Body.Close()
	}
}
