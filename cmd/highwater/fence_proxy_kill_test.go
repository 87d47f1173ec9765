package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

func TestRequestInFlightAtACrashIsNotOvertaken(t *testing.T) {
	var mu sync.Mutex
	documents := map[string]string{}
	arrived, resume := make(chan struct{}), make(chan struct{})
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if string(body) == "slow" {
			close(arrived)
			<-resume // even if the proxy dies
		}
		mu.Lock()
		defer mu.Unlock()
		documents[r.URL.Path] = string(body)
	}))
	defer backend.Close()
	addr, state := testkit.FreeAddr(t), filepath.Join(t.TempDir(), "state")
	up := func() *testkit.Process {
		t.Helper()
		proxy := start(t, "fence", "proxy", "--no-authority", backend.URL, "--listen", addr, "--state-dir", state,
			"--rule", "PUT /invoices/{x} => invoices/{x}", "--drain-timeout", "100ms", "--quarantine", "1h")
		awaitListener(t, addr)
		return proxy
	}
	put := func(name, body string, token int) (int, error) {
		r, err := http.NewRequest(http.MethodPut, "http://"+addr+"/invoices/"+name, strings.NewReader(body))
		if err != nil {
			return 0, err
		}
		r.Header.Set("Fencing-Token", fmt.Sprint(token))
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return 0, err
		}
		defer resp.Body.Close()
		return resp.StatusCode, nil
	}
	want := func(status int, name, body string, token int) {
		t.Helper()
		if got, err := put(name, body, token); got != status {
			t.Errorf("%s, %d: %d, %v, want %d", name, token, got, err, status)
		}
	}

	proxy := up()
	want(200, "B", "first", 55)
	cut := make(chan error, 1)
	go func() {
		_, err := put("B", "slow", 56)
		cut <- err
	}()
	<-arrived
	proxy.Signal(t, os.Kill)
	proxy.Wait(t)
	if err := <-cut; err == nil {
		t.Error("a request was answered by a proxy that is dead")
	}

	up()
	want(412, "B", "late", 55)
	want(503, "B", "newer", 57) // the service may still be running 56
	want(412, "B", "equal", 56) // 57 has still raised the mark
	want(200, "C", "other", 7)
	close(resume)
	mu.Lock()
	defer mu.Unlock()
	if got := documents["/invoices/B"]; got != "first" && got != "slow" {
		t.Errorf("B is %q", got)
	}
	if got := documents["/invoices/C"]; got != "other" {
		t.Errorf("C is %q", got)
	}
}

// The service finishes the requests that it has received even after the proxy is killed.
func TestRepeatedProxyCrashesReorderNoWrite(t *testing.T) {
	testkit.SkipIfShort(t, "starts the binary")
	t.Parallel()
	const longest = 30 * time.Millisecond // the service's longest run
	var mu sync.Mutex
	var highest int64
	done := 0
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(rand.N(longest))
		number, _ := strconv.ParseInt(r.Header.Get("Fencing-Token"), 10, 64)
		mu.Lock()
		defer mu.Unlock()
		if number < highest {
			t.Errorf("%d was carried out after %d", number, highest)
		}
		highest = max(highest, number)
		done++
	}))
	defer backend.Close()
	addr, state := testkit.FreeAddr(t), filepath.Join(t.TempDir(), "state")

	ctx, cancel := context.WithCancel(t.Context())
	var last atomic.Int64
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for ctx.Err() == nil {
				// Each writer keeps its token until it is stale.
				number := last.Add(1)
				for range 5 {
					r, err := http.NewRequestWithContext(ctx, http.MethodDelete, "http://"+addr+"/invoices/B", nil)
					if err != nil {
						t.Error(err)
						return
					}
					r.Header.Set("Fencing-Token", strconv.FormatInt(number, 10))
					resp, err := http.DefaultClient.Do(r)
					if err != nil { // the proxy is down
						time.Sleep(5 * time.Millisecond)
						continue
					}
					resp.Body.Close()
					if resp.StatusCode == http.StatusServiceUnavailable { // the resource is in quarantine
						time.Sleep(5 * time.Millisecond)
					}
				}
			}
		})
	}
	for range testkit.ByTier(t, 3, 3, 6) {
		proxy := start(t, "fence", "proxy", "--no-authority", backend.URL, "--listen", addr, "--state-dir", state,
			"--rule", "DELETE /invoices/{x} => invoices/{x}", "--drain-timeout", "50ms", "--quarantine", "1s")
		mu.Lock()
		before := done
		mu.Unlock()
		testkit.Eventually(t, "writes pass", func() error {
			mu.Lock()
			defer mu.Unlock()
			if done < before+3 {
				return errors.New("none have")
			}
			return nil
		})
		time.Sleep(rand.N(20 * time.Millisecond))
		proxy.Signal(t, os.Kill)
		proxy.Wait(t)
	}
	cancel()
	writers.Wait()
}
