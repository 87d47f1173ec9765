package fencehttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/fence/internal/resettest"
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

func TestResetLowersOnlyUnissuedMarks(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the binary")
	}
	dir := filepath.Join(t.TempDir(), "state")
	url, stop := startProxy(t, dir)
	key, err := os.ReadFile(filepath.Join(dir, "admin.key"))
	must(t, err)
	resettest.Run(t, url, []string{"HIGHWATER_FENCE_KEY=" + strings.TrimSpace(string(key))}, func(ctx context.Context) error {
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
