package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

// BenchmarkHandlers measures the API without net/http and the authority.
func BenchmarkHandlers(b *testing.B) {
	for _, c := range []struct {
		name, method, target, body string
		err                        error
	}{
		{"acquire", "POST", "/v1/leases/invoices/B-1042", `{"holder":"worker-A","ttl_ms":15000}`, nil},
		{"held", "POST", "/v1/leases/invoices/B-1042", `{"holder":"worker-A","ttl_ms":15000}`,
			&lease.Error{Code: lease.CodeLeaseHeld, Holder: "worker-B", CurrentToken: 41, Remaining: 5e9, Reason: lease.ReasonHeld}},
		{"renew", "PUT", "/v1/leases/invoices/B-1042", `{"token":42}`, nil},
		{"release", "DELETE", "/v1/leases/invoices/B-1042?token=42", "", nil},
		{"get", "GET", "/v1/leases/invoices/B-1042", "", nil},
		{"next", "POST", "/v1/sequences/ids", "", nil},
	} {
		b.Run(c.name, func(b *testing.B) {
			f := &fake{err: c.err, leader: "n2"}
			handler := New(Config{Authority: f, Cluster: cluster})
			body := strings.NewReader("")
			r := httptest.NewRequest(c.method, c.target, nil)
			r.Body, r.ContentLength = io.NopCloser(body), int64(len(c.body))
			r.Header.Set("Idempotency-Key", "k") // as the clients do
			w := &discard{header: http.Header{}}
			b.ReportAllocs()
			for b.Loop() {
				body.Reset(c.body)
				clear(w.header)
				handler.ServeHTTP(w, r)
				f.asked = f.asked[:0]
			}
			if w.status == 0 || (w.status >= 300) != (c.err != nil) {
				b.Fatalf("answered %d", w.status)
			}
		})
	}
}

// BenchmarkAudited is an acquire with an API key, written to an audit log on the disk.
func BenchmarkAudited(b *testing.B) {
	ring := newKeyring(b, "lease:*")
	log, err := os.OpenFile(filepath.Join(b.TempDir(), "audit"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		b.Fatal(err)
	}
	defer log.Close()
	f := &fake{leader: "n2"}
	handler := New(Config{Authority: f, Cluster: cluster, Keys: ring.open(b), Audit: log})
	const text = `{"holder":"worker-A","ttl_ms":15000}`
	body := strings.NewReader("")
	r := httptest.NewRequest("POST", "/v1/leases/invoices/B-1042", nil)
	name, value, _ := strings.Cut(ring.sent["lease:*"], ": ")
	r.Header.Set(name, value)
	r.Body, r.ContentLength = io.NopCloser(body), int64(len(text))
	w := &discard{header: http.Header{}}
	b.ReportAllocs()
	for b.Loop() {
		body.Reset(text)
		clear(w.header)
		handler.ServeHTTP(w, r)
		f.asked = f.asked[:0]
	}
	if w.status != http.StatusCreated {
		b.Fatalf("answered %d", w.status)
	}
}

// discard is a ResponseWriter that keeps only the status.
type discard struct {
	header http.Header
	status int
}

func (d *discard) Header() http.Header         { return d.header }
func (d *discard) Write(b []byte) (int, error) { return len(b), nil }
func (d *discard) WriteHeader(status int)      { d.status = status }
