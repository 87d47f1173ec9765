package httpapi

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// urgent are the requests that must succeed at every limit.
var urgent = []struct{ method, target, body string }{
	{"PUT", "/v1/leases/a", `{"token":42}`},
	{"DELETE", "/v1/leases/a?token=42", ""},
	{"PUT", "/v1/sessions/" + session, ""},
	{"POST", "/v1/batch", `{"operations":[{"op":"renew","resource":"a","token":42}` + strings.Repeat(" ", 15_000) + `]}`},
	{"GET", "/livez", ""},
	{"GET", "/readyz", ""},
}

func checkUrgent(t *testing.T, addr string) {
	t.Helper()
	for _, r := range urgent {
		request, _ := http.NewRequest(r.method, "http://"+addr+r.target, strings.NewReader(r.body))
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil || response.Body.Close() != nil || response.StatusCode != 200 {
			t.Errorf("%s %s: %v, %v", r.method, r.target, response, err)
		}
	}
}

func TestWaitersAndIdleConnectionsLeaveRoom(t *testing.T) {
	f := &fake{waits: make(chan struct{})}
	s := NewServer(Config{Authority: f, Cluster: cluster, MaxConnections: 8})
	addr := listen(t, s)
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	const wait = `{"holder":"h","wait_ms":600000}`
	for range 7 {
		fmt.Fprintf(dial(), "POST /v1/leases/a HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", addr, len(wait), wait)
		<-f.waits
	}
	if a := send(t, addr, "POST", "/v1/leases/a", wait); a.StatusCode != 429 {
		t.Errorf("one waiter too many: %d %s", a.StatusCode, a.body)
	}
	dial().Write([]byte("GET /livez HTTP/1.1\r\n"))
	checkUrgent(t, addr)
	if counts := s.api.limits.Counts(); counts["long_requests"] != 1 || counts["connections"] == 0 || counts["other"] != 0 {
		t.Errorf("counted %v", counts)
	}
}

func TestLargeUploadIsRefusedWithoutMemory(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	f := &fake{}
	s := NewServer(Config{Authority: f, Cluster: cluster, MemoryLimit: 128 << 20})
	addr := listen(t, s)
	for range 3 { // leaves 2 of 8 MiB
		if _, err := s.api.limits.Reserve(t.Context(), 2<<20); err != nil {
			t.Fatal(err)
		}
	}
	last, _ := s.api.limits.Reserve(t.Context(), 1<<20)
	padded := func(n int) string { return `{"operations":[{"op":"next","sequence":"s"}]}` + strings.Repeat(" ", n) }
	if a := send(t, addr, "POST", "/v1/batch", padded(1_000_000)); a.StatusCode != 429 || len(f.calls()) != 0 {
		t.Errorf("a large batch: %d %s", a.StatusCode, a.body)
	}
	checkUrgent(t, addr)
	if a := send(t, addr, "POST", "/v1/batch", padded(300_000)); a.StatusCode != 200 {
		t.Errorf("a smaller batch: %d %s", a.StatusCode, a.body)
	}
	last.Release()
	if a := send(t, addr, "POST", "/v1/batch", padded(1_000_000)); a.StatusCode != 200 {
		t.Errorf("a large batch, once there is memory: %d %s", a.StatusCode, a.body)
	}
	if got := scrape(t, addr); !strings.Contains(got, `highwater_limit_reached_total{limit="request_memory"} 1`) {
		t.Errorf("the refusal is not counted:\n%s", got)
	}
}

func TestReachedLimitsAreCountedAndLogged(t *testing.T) {
	log := &lines{}
	f, addr := serve(t, func(c *Config) { c.Logger = hclog.New(&hclog.LoggerOptions{Output: log}) })
	check := func(limit string) {
		t.Helper()
		if !strings.Contains(scrape(t, addr), `highwater_limit_reached_total{limit="`+limit+`"} 1`+"\n") {
			t.Errorf("%s is not counted once", limit)
		}
		if got := log.take(); !strings.Contains(got, "limit reached: limit="+limit) {
			t.Errorf("%s is logged as %q", limit, got)
		}
	}
	send(t, addr, "GET", "/livez", "", "X: "+strings.Repeat("x", MaxHeader))
	check("header_size")
	exchange(t, addr, "POST", "POST /v1/batch HTTP/1.1\r\nHost: "+addr+"\r\nContent-Length: 9000000\r\n\r\n")
	check("body_size")
	for limit, label := range map[string]string{"quota": "quota", "leader_queue": "leader_queue", "other": ""} {
		f.set(func(f *fake) {
			f.err = &lease.Error{Code: lease.CodeTooBusy, Limit: label, Detail: "any text about waiters"}
		})
		send(t, addr, "POST", "/v1/leases/a", `{"holder":"h"}`)
		check(limit)
	}
}

func TestBatchesOfHoldersPassAFloodOfGrants(t *testing.T) {
	s := NewServer(Config{Authority: &fake{}, Cluster: cluster, MemoryLimit: 256 << 20})
	for _, length := range []int{1, MaxBody} {
		if _, err := s.api.limits.StartWork(t.Context(), length, false, 1<<30); err != nil {
			t.Fatal(err)
		}
	}
	checkUrgent(t, listen(t, s))
}

func FuzzOnlyHolderOperations(f *testing.F) {
	for _, operations := range []string{
		`{"op":"renew","resource":"next","token":1},{"op":"release","resource":"op","token":1}`,
		`{"resource": "a\"op\":\"next\"", "token": 1, "op" :` + "\r\n\t" + `"renew"}`,
		`{"op":"next","sequence":"release"}`,
		`{"op":"renew","resource":"a","token":1},{"op":"acquire","resource":"a","holder":"h","metadata":{"op":"renew"}}`,
	} {
		f.Add(`{"operations":[` + operations + `]}`)
	}
	f.Fuzz(func(t *testing.T, body string) {
		got := onlyHolderOperations([]byte(body))
		operations, err := wire.ReadBatch([]byte(body))
		want := !slices.ContainsFunc(operations, func(o lease.Operation) bool { return o.Renew == nil && o.Release == nil })
		if err == nil && !strings.Contains(body, `\u`) && got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
