package fencehttp_test

import (
	"bufio"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/h2test"
)

// These tests check behaviour of the standard library that the proxy rests on. docs/internals/architecture.md lists the
// others.

func eachProtocol(t *testing.T, quarantine time.Duration, test func(*testing.T, *service, *proxy)) {
	for name, http1 := range map[string]bool{"HTTP/1.1": true, "HTTP/2": false} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			p := start(t, s, startSecure(t, s), brief, func(c *fencehttp.Config) { c.HTTP1, c.Quarantine = http1, quarantine })
			p.serve()
			test(t, s, p)
		})
	}
}

func TestWriteWithABodyIsNeverSentAgain(t *testing.T) {
	for _, size := range []int{1, uploadSize} {
		eachProtocol(t, long, func(t *testing.T, s *service, p *proxy) {
			var attempts atomic.Int32
			s.handler = func(_ http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				if r.Method == "PUT" && attempts.Add(1) == 1 {
					h2test.ResetWithProtocolError(r)
				}
			}
			p.want("200", "GET", "/warm", "", nil)
			p.want("502 backend-failed", "PUT", "/invoices/B", data(size), token(42, "Idempotency-Key", "k"))
			p.put("503 draining", "next", 43)
			if got := attempts.Load(); got != 1 {
				t.Errorf("a write of %d bytes was sent %d times, want once", size, got)
			}
		})
	}
}

func TestUnfinishedBodyNeverLooksCompleteToTheService(t *testing.T) {
	testkit.SkipIfShort(t, "waits until the proxy notices that the client has left")
	for class, status := range map[string]int{"2xx": http.StatusOK, "denied": http.StatusForbidden} {
		eachProtocol(t, time.Millisecond, func(t *testing.T, s *service, p *proxy) {
			ended := make(chan error, 1)
			s.handler = func(w http.ResponseWriter, r *http.Request) {
				control := http.NewResponseController(w)
				control.EnableFullDuplex()
				io.CopyN(io.Discard, r.Body, 1)
				w.Header().Set("Content-Length", "0")
				w.WriteHeader(status)
				control.Flush()
				_, err := io.Copy(io.Discard, r.Body)
				ended <- err
			}
			conn := p.dial(line("PUT", "/invoices/B", "Fencing-Token: 42", "Transfer-Encoding: chunked") + "1\r\nx\r\n")
			p.awaitMetric(`write_responses_total{class="` + class + `"} 1`)
			conn.Close()
			if receive(t, ended) == nil {
				t.Errorf("after its %d, the service read a complete body, want an error", status)
			}
		})
	}
}

func TestResponseThatBreaksOffIsUnknownOutsideAServerToo(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.service = func(r *http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, Request: r, Body: io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF))}, nil
		}
		defer func() {
			if got := recover(); got != http.ErrAbortHandler {
				t.Errorf("the handler ended with %v, want an abort", got)
			}
			p.wantMetrics("quarantined_resources 1")
		}()
		p.put("200", 42)
	})
}

func TestLongQueryHidesNoBulkDelete(t *testing.T) {
	simulateUploads(t, func(t *testing.T, p *simulated) {
		for _, parameters := range []int{10_000, 10_001} {
			target := "/invoices/B/a?delete" + strings.Repeat("&a", parameters-1)
			p.want("400 bad-request", "POST", target, deletion("C/a"), token(42))
		}
	})
}

func TestOnlyTheSizeOfHeadersIsLimited(t *testing.T) {
	p := start(t, newService(t))
	p.serve()
	many := slices.Repeat([]string{"A: b"}, 2*http.DefaultMaxHeaderValueCount)
	wantResponse(t, bufio.NewReader(p.dial(line("GET", "/.highwater/fence/ready", many...))), http.StatusOK)
}
