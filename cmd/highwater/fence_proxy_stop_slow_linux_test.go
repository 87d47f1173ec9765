//go:build slow

package main

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
)

func TestLockOutlastsALongStopOfItsProxy(t *testing.T) {
	t.Parallel()
	arrived, resume := make(chan struct{}), make(chan struct{})
	backend := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { close(arrived); <-resume }))
	defer backend.Close()
	endpoint, addr := clustertest.Single(t), testkit.FreeAddr(t)
	line := []string{"fence", "proxy", "--no-authority", backend.URL, "--listen", addr, "--state-dir", t.TempDir(), "--drain-timeout", "1h",
		"--rule", "PUT /{x} => {x}"}
	proxy := start(t, line...)
	awaitListener(t, addr)
	idle, err := net.Dial("tcp", addr)
	must(t, err)
	defer idle.Close()
	io.WriteString(idle, "GET /.highwater/fence/ready HTTP/1.1\r\nHost: h\r\n\r\n")
	go putThrough(t.Context(), addr, "slow", 1)
	<-arrived
	proxy.Signal(t, syscall.SIGTERM)
	io.Copy(io.Discard, idle) // closed after the listener

	jobs := map[string]*testkit.Process{}
	for _, flag := range []string{"fence-proxy", "seal"} {
		jobs[flag] = start(t, "lock", flag, "--endpoints", endpoint, "--"+flag, "http://"+addr, "--", "true")
	}
	time.Sleep(22 * time.Second) // past the last repetition of a first dial within the seal's 30 s
	close(resume)
	proxy.Wait(t)
	start(t, line...)
	for flag, job := range jobs {
		if code := job.Wait(t); code != exitDone {
			t.Errorf("lock --%s exited with %d, want 0: %s", flag, code, job.Output.String())
		}
	}
}
