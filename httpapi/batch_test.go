package httpapi

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// FuzzBatchHash checks that a batch is hashed in the form that released nodes use.
func FuzzBatchHash(f *testing.F) {
	f.Add(`{"op":"acquire","resource":"a/\u2028<é>","holder":"\"\\&","lock_delay_ms":5},{"op":"next","sequence":"s"}`)
	f.Add(`{"\u006fp":"renew","resource":"a","token":7,"ttl_ms":2e3},{"token":7,"op":"release","resource":"a"}`)
	f.Add(`{"op":"acquire","resource":"a","holder":"h","metadata":{"b": 1.0, "a":"\u0041"}}`)
	f.Add(`{"op":"acquire","resource":"a","holder":"h","session":"0123456789abcdef0123456789abcdef"}`)
	f.Add(`{"op":"acquire","resource":"a","holder":"h","min_hold_ms":7,"limit":3}`)
	f.Fuzz(func(t *testing.T, list string) {
		body := jsontext.Value(`{"operations":[` + list + `]}`)
		operations, err := wire.ReadBatch(body)
		if err != nil {
			return
		}
		if !body.IsValid() {
			t.Errorf("accepted %s", body)
		}
		var want strings.Builder
		if err := json.MarshalWrite(&want, wire.FromBatch(operations), jsontext.ReorderRawObjects(true)); err != nil {
			t.Fatal(err)
		}
		if got, err := appendCanonical(nil, operations); err != nil || string(got) != want.String() {
			t.Errorf("hashed %s, want %s: %v", got, &want, err)
		}
	})
}

func TestBatchedOperationsAreCounted(t *testing.T) {
	const body = `{"operations":[{"op":"next","sequence":"a"},{"op":"next","sequence":"b"},
		{"op":"release","resource":"a","token":7}]}`
	f := &fake{}
	a := newAPI(Config{Authority: f, Cluster: cluster})
	for _, f.err = range []error{nil, lease.ErrNoLeader} {
		a.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/v1/batch", strings.NewReader(body)))
	}
	metrics := httptest.NewRecorder()
	a.ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{
		`{op="next",result="ok"} 2`, `{op="release",result="token-unknown"} 1`, `{op="next",result="no-leader"} 2`,
	} {
		if !strings.Contains(metrics.Body.String(), "highwater_batch_operations_total"+want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
	var requests, failed float64
	for _, s := range a.traffic.samples(time.Now().Add(trafficInterval)) {
		requests += s.Rate * trafficInterval.Seconds()
		failed += s.ErrorRate * trafficInterval.Seconds()
	}
	if requests != 6 || failed != 3 {
		t.Errorf("the console shows %v requests and %v failures, want 6 and 3", requests, failed)
	}
}
