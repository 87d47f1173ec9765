package fencehttp_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
)

const (
	report     = "/invoices/B/report" // the key of beginUpload
	stall      = 30 * time.Second
	rivalsWait = 5 * time.Second
	smallPause = 5 * time.Minute
)

func (x *transfer) hasEnded() bool {
	synctest.Wait()
	select {
	case <-x.done:
		return true
	default:
		return false
	}
}

func TestUploadMayPauseWhileNothingNeedsItToEnd(t *testing.T) {
	for size, pause := range map[int]time.Duration{1000: smallPause - 1, uploadSize: time.Hour} {
		simulateUploads(t, func(t *testing.T, p *simulated) {
			x := p.beginUpload(data(10), withLength(size))
			p.want("200", "PUT", report+"2", "x", token(42))
			p.want("200", "GET", report, "", token(42))
			p.want("412 stale-token", "PUT", report, "x", token(41))
			time.Sleep(pause)
			if got := x.finish(data(size - 10)); got != http.StatusOK || x.forwarded() != size {
				t.Errorf("after its pause, an upload of %d bytes got %d after %d, want 200", size, got, x.forwarded())
			}
			p.wantMetrics("overdue_requests 0", `limit_reached_total{limit="quarantine"} 0`)
		})
	}
}

func TestSmallUploadThatIsShorterThanItsLengthFails(t *testing.T) {
	simulateUploads(t, func(t *testing.T, p *simulated) {
		x := p.beginUpload(data(10), withLength(1000))
		time.Sleep(smallPause)
		if !x.hasEnded() || x.Code != 0 || x.forwarded() != 0 {
			t.Errorf("after %v, the upload has the status %d, and the store %d bytes; want an abort, and none",
				smallPause, x.Code, x.forwarded())
		}
		p.wantMetrics(`requests_total{result="abandoned"} 1`, `limit_reached_total{limit="quarantine"} 0`)
	})
}

func TestRequestThatCannotBeCutMayNotPause(t *testing.T) {
	for name, c := range map[string]struct {
		sent   string
		change func(*http.Request, *transfer)
	}{
		"tags":                {"x", withTarget("PUT", report+"?tagging")},
		"HTTP/2 to the store": {"x", func(_ *http.Request, x *transfer) { x.hostField = ":authority" }},
		"a long tail":         {"1\r\nx\r\n0\r\n" + data(64<<10), awsChunked(1)},
	} {
		simulateUploads(t, func(t *testing.T, p *simulated) {
			x := p.beginUpload(c.sent, c.change)
			time.Sleep(stall)
			if !x.hasEnded() || x.Code != http.StatusBadGateway {
				t.Errorf("%s: after %v, the request has the status %d, want 502", name, stall, x.Code)
			}
		})
	}
}

func TestStalledUploadIsCutBeforeAnotherWriteToItsKey(t *testing.T) {
	const part = report + "?partNumber=1&uploadId=u"
	for name, c := range map[string]struct {
		stalled, method, target, body string
		header                        []string
		cut                           bool
	}{
		"a retry":                {report, "PUT", report + "?x-id=PutObject", "x", nil, true},
		"a deletion":             {report, "DELETE", report, "", nil, true},
		"a bulk delete":          {report, "POST", "/invoices?delete", deletion("B/a", "B/report"), nil, true},
		"a purge":                {report, "DELETE", "/invoices/B/", "", []string{"X-Minio-Force-Delete", "true"}, true},
		"a rename":               {report, "PUT", "/invoices/B/a?renameObject", "", []string{"X-Amz-Rename-Source", "B/report"}, true},
		"a completed multipart":  {report, "POST", report + "?uploadId=u", "x", nil, true},
		"the retry of a part":    {part, "PUT", part, "x", nil, true},
		"another bulk delete":    {report, "POST", "/invoices?delete", deletion("B/a"), nil, false},
		"a part":                 {report, "PUT", part, "x", nil, false},
		"another part":           {part, "PUT", report + "?partNumber=2&uploadId=u", "x", nil, false},
		"another upload's part":  {part, "PUT", report + "?partNumber=1&uploadId=v", "x", nil, false},
		"the object of the part": {part, "PUT", report, "x", nil, false},

		"tags":                 {report, "PUT", report + "?tagging=&versionId=1&x-id=PutObjectTagging", "x", nil, false},
		"presigned tags":       {report, "PUT", report + "?tagging&X-Amz-Date=1&X-Amz-Signature=f", "x", nil, false},
		"a deletion of tags":   {report, "DELETE", report + "?tagging", "", nil, false},
		"an ACL":               {report, "PUT", report + "?acl", "x", nil, false},
		"a legal hold":         {report, "PUT", report + "?legal-hold", "x", nil, false},
		"a retention":          {report, "PUT", report + "?retention", "x", nil, false},
		"a restore":            {report, "POST", report + "?restore", "x", nil, false},
		"a query":              {report, "POST", report + "?select&select-type=2", "x", nil, false},
		"a new multipart":      {report, "POST", report + "?uploads", "", nil, false},
		"an aborted multipart": {report, "DELETE", report + "?uploadId=u", "", nil, false},

		"an unknown operation":    {report, "PUT", report + "?append", "x", nil, true},
		"an unknown method":       {report, "PATCH", report + "?tagging", "x", nil, true},
		"another method's name":   {report, "DELETE", report + "?acl", "", nil, true},
		"a deletion of a version": {report, "DELETE", report + "?versionId=1", "", nil, true},
		"an abort without an ID":  {report, "DELETE", report + "?uploadId=", "", nil, true},
		"two operations":          {report, "POST", report + "?uploads&uploadId=u", "x", nil, true},
		"a malformed query":       {report, "PUT", report + "?tagging&a;b", "x", nil, true},
		"tags and a copy":         {report, "PUT", report + "?tagging", "", []string{"X-Amz-Copy-Source", "/invoices/B/a"}, true},
	} {
		for silent, wait := range map[time.Duration]time.Duration{0: rivalsWait, time.Minute: 0} {
			simulateUploads(t, func(t *testing.T, p *simulated) {
				x := p.beginUpload(data(10), withTarget("PUT", c.stalled))
				time.Sleep(silent)
				p.service = func(r *http.Request) (*http.Response, error) {
					if x.wasCut() != c.cut {
						t.Errorf("when %s reached the store, the upload was cut: %v, want %v", name, x.wasCut(), c.cut)
					}
					return echoHost{}.RoundTrip(r)
				}
				began := time.Now()
				p.want("200", c.method, c.target, c.body, token(42, c.header...))
				if took := time.Since(began); c.cut && took != wait || !c.cut && took != 0 {
					t.Errorf("after %v of silence, %s waited for %v", silent, name, took)
				}
				time.Sleep(time.Hour)
				if x.hasEnded() != c.cut {
					t.Errorf("an hour after %s, the upload has ended: %v, want %v", name, x.hasEnded(), c.cut)
				}
				p.wantMetrics(`limit_reached_total{limit="quarantine"} 0`)
			})
		}
	}
}

func TestRetryWaitsForTheStoresResponseToTheCut(t *testing.T) {
	simulateUploads(t, func(t *testing.T, p *simulated) {
		rest, store := io.Pipe()
		x := p.beginUpload(data(10), func(_ *http.Request, x *transfer) { x.onCut.Body = rest })
		x.leave()
		const commit = 3 * time.Second
		time.AfterFunc(commit, func() { store.Close() })
		began := time.Now()
		p.want("200", "PUT", report, "x", token(42))
		if took := time.Since(began); took != commit {
			t.Errorf("the retry waited for %v, want %v", took, commit)
		}
	})
}

func TestOnlyTheStoresOwnTimeoutOfAPauseSparesA503ItsQuarantine(t *testing.T) {
	const quarantine = fencehttp.DefaultQuarantine
	for _, c := range []struct {
		code, id    string
		pause, wait time.Duration
	}{
		{"RequestTimeout", "1", stall, 0},
		{"RequestTimeout", "1", silence, quarantine},
		{"RequestTimeout", "", stall, quarantine},
		{"SlowDown", "1", stall, quarantine},
	} {
		simulateUploads(t, func(t *testing.T, p *simulated) {
			response := storeResponse(http.StatusServiceUnavailable, "X-Amz-Request-Id", c.id)
			response.Body = io.NopCloser(strings.NewReader("<Error><Code>" + c.code + "</Code></Error>"))
			p.beginUpload(data(10), func(_ *http.Request, x *transfer) { x.onCut = response })
			time.Sleep(c.pause)
			if got := p.sealTime(43); got != c.wait {
				t.Errorf("%+v: the seal took %v", c, got)
			}
		})
	}
}

func TestLiveUploadOutlastsAnotherWriteToItsKeyButThenMayNotStall(t *testing.T) {
	simulateUploads(t, func(t *testing.T, p *simulated) {
		const pause = 3 * time.Second
		x := p.beginUpload(data(10))
		time.AfterFunc(pause, func() { io.WriteString(x.send, "x") })
		began := time.Now()
		p.want("200", "PUT", report, "x", token(42))
		if took := time.Since(began); took > pause+silence {
			t.Errorf("the write waited for %v, want it to pass once the upload continued", took)
		}
		time.Sleep(time.Until(began.Add(pause + stall - 1)))
		if x.hasEnded() {
			t.Errorf("the upload was cut before it had stalled for %v", stall)
		}
		time.Sleep(time.Nanosecond)
		if !x.hasEnded() {
			t.Errorf("the upload was not cut after it had stalled for %v", stall)
		}
	})
}

func TestWriteWhoseClientLeavesDuringItsWaitIsDropped(t *testing.T) {
	simulateUploads(t, func(t *testing.T, p *simulated) {
		p.beginUpload(data(10))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, "DELETE", report, nil)
		r.Header = token(42)
		defer func() {
			if got := recover(); got != http.ErrAbortHandler {
				t.Errorf("the handler ended with %v, want an abort", got)
			}
			p.wantMetrics("requests_in_flight 1", `requests_total{result="forwarded"} 0`)
		}()
		p.ServeHTTP(httptest.NewRecorder(), r)
	})
}

func TestStalledUploadsAreCutBeforeTheyFillTheProxy(t *testing.T) {
	simulateUploads(t, func(t *testing.T, p *simulated) {
		smallMemory(&p.config)
		p.restart()
		const half = 128 // of the connections
		for i := range half - 1 {
			p.beginUpload(data(10), withTarget("PUT", fmt.Sprint(report, i)))
		}
		time.Sleep(2 * stall)
		p.wantMetrics(fmt.Sprint("requests_in_flight ", half-1))
		recent := p.beginUpload(data(10))
		time.Sleep(stall - silence)
		if got := p.status().UnderWay; got >= half || recent.hasEnded() {
			t.Errorf("%d uploads are left, and the recent one has ended: %v; want fewer than %d, including that", got, recent.hasEnded(), half)
		}
	})
}

func TestStopCutsOnlyUploadsThatWouldMakeItFail(t *testing.T) {
	for name, c := range map[string]struct{ stall, timeout time.Duration }{
		"a long pause":   {time.Second, long},
		"a recent pause": {time.Hour, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.SkipIfShort(t, "waits for pauses")
			t.Parallel()
			s := newService(t)
			complete := incompleteBody(s)
			p := start(t, s, brief, func(c *fencehttp.Config) { c.S3 = true })
			fencehttp.SetStall(p.Proxy, c.stall)
			p.serve()
			p.dial(line("PUT", "/invoices/small", "Fencing-Token: 42", "Content-Length: 2") + "x")
			p.beginUpload(s)
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			if err := p.Shutdown(ctx); err != nil || receive(t, complete) {
				t.Errorf("Shutdown returned %v, want the upload cut and no error", err)
			}
			p.down()
			p.up()
			p.put("200", "next", 43)
		})
	}
}

func TestFrozenClientIsDisconnectedAfterTheStoreTimesOut(t *testing.T) {
	testkit.SkipIfShort(t, "waits for a pause")
	t.Parallel()
	s := newService(t)
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).SetReadDeadline(time.Now().Add(rivalsWait + 2*time.Second))
		io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusBadRequest)
	}
	p := start(t, s, func(c *fencehttp.Config) { c.S3 = true })
	p.serve()
	in := bufio.NewReader(p.beginUpload(s))
	wantResponse(t, in, http.StatusBadRequest)
	if _, err := io.ReadAll(in); err != nil {
		t.Errorf("the connection ended with %v, want a close", err)
	}
	p.want("204", "POST", "/.highwater/fence/seal", "", token(43, "Fencing-Resource", "invoices/B"))
}

func TestRaiseAndResetEndAStalledUpload(t *testing.T) {
	for name, change := range map[string]func(fencehttp.Remote) error{
		"raise":     func(r fencehttp.Remote) error { _, err := r.Raise(t.Context(), "invoices/B", 50); return err },
		"raise all": func(r fencehttp.Remote) error { _, err := r.Raise(t.Context(), "", 50); return err },
		"reset": func(r fencehttp.Remote) error {
			_, err := r.Reset(t.Context(), fence.Reset{Marks: []fence.NamedMark{{Resource: "invoices/B", Token: 42}}, To: 7})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			incompleteBody(s)
			p := start(t, s, func(c *fencehttp.Config) { c.S3 = true })
			p.serve()
			p.beginUpload(s)
			if err := change(p.remote()); !errors.Is(err, fence.ErrBusy) {
				t.Fatalf("the first attempt returned %v, want ErrBusy", err)
			}
			p.awaitLimit("cut_upload")
			testkit.Eventually(t, "a retry to succeed", func() error { return change(p.remote()) })
		})
	}
}
