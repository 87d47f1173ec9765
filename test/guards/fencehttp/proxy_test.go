package fencehttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// startProxy guards a service that accepts everything. It returns the proxy's URL and a function that stops it.
func startProxy(t *testing.T, stateDir string) (url string, stop func()) {
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(service.Close)
	proxy, err := fencehttp.New(fencehttp.Config{Target: service.URL, Rules: []string{"* /{x...} => {x}"}, StateDir: stateDir})
	must(t, err)
	front := httptest.NewServer(proxy)
	return front.URL, func() {
		front.Close()
		must(t, proxy.Close())
	}
}

func TestLockSealRejectsOlderTokens(t *testing.T) {
	url, stop := startProxy(t, filepath.Join(t.TempDir(), "state"))
	defer stop()
	guardtest.CheckLockSeal(t, url, nil, fencehttp.Guard(nil, url))
}

func TestDocumentedSealRequestRejectsOlderTokens(t *testing.T) {
	testkit.Requires(t, "curl")
	url, stop := startProxy(t, filepath.Join(t.TempDir(), "state"))
	defer stop()
	request := testkit.BlockWith(t, "docs/guards/http.md", "sh", "/seal")
	curl := func(token string) ([]byte, error) {
		cmd := exec.Command("sh", "-c", strings.ReplaceAll(request, "http://10.0.0.1:8080", url))
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "FENCING_TOKEN=" + token}
		return cmd.CombinedOutput()
	}
	write := func(number int, want string) {
		t.Helper()
		if got := send(t, http.MethodPut, url+"/invoices/42", token(number)); got != want {
			t.Errorf("a write with %d: %s, want %s", number, got, want)
		}
	}
	send(t, http.MethodGet, url+"/invoices/42", token(42))
	write(41, "200") // a read does not seal
	if out, err := curl("42"); err != nil || len(out) > 0 {
		t.Fatalf("%v: %s", err, out)
	}
	write(41, "412 stale-token")
	write(42, "200")
	if out, err := curl("41"); err == nil || !strings.Contains(string(out), "stale-token") {
		t.Errorf("a late seal: %v: %s", err, out)
	}
}

func TestSealAtTheMiddlewareNamesTheRemedy(t *testing.T) {
	name := func(r *http.Request) string { return r.URL.Path[1:] }
	service := httptest.NewServer(fencehttp.Middleware(name, http.NotFoundHandler()))
	defer service.Close()
	err := fencehttp.Seal(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 1}), nil, service.URL)
	if !strings.Contains(hint.Of(err), "seal its database") {
		t.Errorf("%v; hint: %s", err, hint.Of(err))
	}
}

func TestResetLowersOnlyUnissuedMarks(t *testing.T) {
	testkit.SkipIfShort(t, "runs the binary")
	dir := filepath.Join(t.TempDir(), "state")
	url, stop := startProxy(t, dir)
	key, err := os.ReadFile(filepath.Join(dir, "admin.key"))
	must(t, err)
	guardtest.CheckReset(t, url, []string{"HIGHWATER_FENCE_KEY=" + strings.TrimSpace(string(key))}, func(ctx context.Context) error {
		return fencehttp.Seal(ctx, http.DefaultClient, url)
	})
	stop()
	url, stop = startProxy(t, dir)
	defer stop()
	s, err := fencehttp.Remote{URL: url}.Status(t.Context())
	if err != nil || s.Highest != 101 || s.Least != 101 || len(s.Resets) != 3 {
		t.Errorf("after a restart: %+v, %v", s, err)
	}
}
