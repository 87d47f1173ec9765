package fencehttp_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
)

func (p *simulated) respondWith(status int) {
	p.service = func(r *http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: status, Request: r, Body: http.NoBody}, nil
	}
}

func TestDeniedWritesAreLoggedOnlyIfNoneSucceeds(t *testing.T) {
	const warning = "keeps denying"
	simulate(t, func(t *testing.T, p *simulated) {
		for range 3 {
			for _, status := range []int{403, 401, 403, 403, 200, 404, 412} {
				p.respondWith(status)
				p.put(strconv.Itoa(status), 42)
			}
		}
		p.wantLogged("the service", 0)
		for range 20 { // as a store whose policy wants another secret
			p.respondWith(200)
			p.want("200", "GET", "/invoices/B", "", nil)
			p.respondWith(403)
			p.put("403", 42)
		}
		p.wantLogged(warning, 5)
		p.wantMetrics(`write_responses_total{class="denied"} 32`, `write_responses_total{class="2xx"} 3`,
			`write_responses_total{class="4xx"} 6`, `read_responses_total{class="2xx"} 20`, `read_responses_total{class="denied"} 0`)
	})
}

func TestServerErrorsAreCountedAndLogged(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.respondWith(503)
		p.want("503", "GET", "/invoices/B", "", nil)
		p.wantLogged("server error: method=GET path=/invoices/B status=503", 1)
		p.wantMetrics(`read_responses_total{class="5xx"} 1`)
	})
}

func TestClientsThatGiveUpAreCountedAndLogged(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.service = func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, context.Canceled
		}
		for range 5 {
			p.wantLogged("clients keep leaving", 0)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			p.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/invoices/B", nil))
			cancel()
		}
		p.wantLogged("clients keep leaving", 1)
		p.wantMetrics(`read_responses_total{class="none"} 5`)
	})
}

func TestRequestIsOverdueWhileTheServiceHangs(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		p.service = func(r *http.Request) (*http.Response, error) {
			if r.Body != nil {
				io.CopyN(io.Discard, r.Body, 10)
			}
			time.Sleep(fencehttp.DefaultQuarantine + time.Second)
			p.wantMetrics("overdue_requests 1")
			return echoHost{}.RoundTrip(r)
		}
		p.upload(time.Hour)
		p.want("200", "GET", "/invoices/B", "", nil)
		synctest.Wait()
		p.wantMetrics("overdue_requests 0")
		p.wantLogged("has not responded", 2)
	})
}

// slowReader waits before each read.
type slowReader struct {
	io.Reader
	delay time.Duration
}

func (r slowReader) Read(p []byte) (int, error) {
	time.Sleep(r.delay)
	return r.Reader.Read(p)
}

func TestSlowTransferIsNotOverdue(t *testing.T) {
	simulate(t, func(t *testing.T, p *simulated) {
		slow := func() io.Reader { return slowReader{strings.NewReader("x"), time.Hour} }
		p.service = func(r *http.Request) (*http.Response, error) {
			io.Copy(io.Discard, slowReader{r.Body, fencehttp.DefaultQuarantine - time.Second})
			return &http.Response{StatusCode: http.StatusOK, Request: r, Body: io.NopCloser(slow())}, nil
		}
		p.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/search", slow()))
		p.wantMetrics(`write_responses_total{class="2xx"} 1`)
		p.wantLogged("has not responded", 0)
	})
}
