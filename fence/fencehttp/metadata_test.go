package fencehttp_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
)

func TestMetadataKeepsItsCaseForToolsWithCredentials(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header()["x-amz-meta-mtime"] = []string{"1"}
	}))
	defer store.Close()
	p, err := fencehttp.New(fencehttp.Config{Target: store.URL, Rules: invoices, StateDir: t.TempDir()})
	testkit.Must(t, err)
	defer p.Close()
	for user, want := range map[string]string{"fence": "x-amz-meta-mtime", "alice": "X-Amz-Meta-Mtime"} {
		for _, method := range []string{"HEAD", "PUT"} {
			r, w := httptest.NewRequest(method, store.URL+"/invoices/B", nil), httptest.NewRecorder()
			r.Header = headers("Proxy-Authorization", basic(user+":42"), "Fencing-Token", "42")
			p.ServeHTTP(w, r)
			if got := w.Result().Header; got[want] == nil {
				t.Errorf("%s as %s returned %v, want the header %s", method, user, got, want)
			}
		}
	}
}
