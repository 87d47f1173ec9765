//go:build kubernetes

package tests

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/kube"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "leader" {
		lead(os.Args[2], os.Args[3], os.Args[4])
		return
	}
	m.Run()
}

// lead is the process that gets paused. It patches one ConfigMap once, and another every 100 ms while its context is
// live. Without a Highwater endpoint it uses a Kubernetes Lease.
func lead(server, name, endpoint string) {
	s, config := &site{namespace: name}, &rest.Config{Host: server, QPS: -1}
	election := usual
	election.Lock = leaseLock(config, name, "old")
	if endpoint != "" {
		lock, err := kube.NewLock(kube.Config{Name: name, Client: client.Config{Endpoints: []string{endpoint}}})
		if err != nil {
			log.Fatal(err)
		}
		election.Lock, config = lock, lock.Wrap(config)
	}
	pause := make(chan os.Signal, 1)
	signal.Notify(pause, syscall.SIGUSR1)
	election.Lock, election.ReleaseOnCancel = pausingLock{election.Lock, pause}, false
	election.Callbacks.OnStoppedLeading = func() {}
	election.Callbacks.OnStartedLeading = func(ctx context.Context) {
		go s.write(ctx, config, "delayed", "old")
		for n := 0; ctx.Err() == nil; n++ {
			log.Print(s.write(ctx, config, "busy", "old "+strconv.Itoa(n)))
			time.Sleep(100 * time.Millisecond)
		}
	}
	leaderelection.RunOrDie(context.Background(), election)
}

// pausingLock stops the process between two renewals, where a leader spends nearly all of its time. An elector that
// is stopped during one finds its deadline passed, and gives up at once.
type pausingLock struct {
	resourcelock.Interface
	requested <-chan os.Signal
}

func (l pausingLock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	err := l.Interface.Update(ctx, record)
	select {
	case <-l.requested:
		time.AfterFunc(usual.RetryPeriod/4, func() { syscall.Kill(os.Getpid(), syscall.SIGSTOP) })
	default:
	}
	return err
}

// startSlowNetwork forwards requests as the controller's account. It keeps the one for the ConfigMap "delayed" in
// flight; the function that it then sends delivers that request, and returns the status code.
func (s *site) startSlowNetwork(t *testing.T) (address string, delayed <-chan func() int) {
	target, err := url.Parse(s.account.Host)
	must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport, err = rest.TransportFor(s.account)
	must(t, err)
	inFlight := make(chan func() int, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/delayed") {
			proxy.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		request := r.Clone(t.Context())
		request.Body = io.NopCloser(bytes.NewReader(body))
		inFlight <- func() int {
			response := httptest.NewRecorder()
			proxy.ServeHTTP(response, request)
			return response.Code
		}
		<-t.Context().Done()
	}))
	t.Cleanup(server.Close)
	return server.URL, inFlight
}

func testAPausedLeader(t *testing.T, s *site, fenced bool) {
	ctx := t.Context()
	lock, config, endpoint := leaseLock(s.account, s.namespace, "new"), s.account, ""
	if fenced {
		s.install(t)
		r := s.replica(t, kube.Config{})
		lock, config, endpoint = r, r.config, s.hw.endpoints[0]
	}
	must(t, s.create(ctx, s.admin, "busy"))
	must(t, s.create(ctx, s.admin, "delayed"))
	watch, err := s.configMaps(s.admin).Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=busy"})
	must(t, err)
	defer watch.Stop()
	// writesUntil counts the old leader's writes that precede a value.
	writesUntil := func(prefix string) (count int) {
		for {
			value := await(t, prefix, watch.ResultChan()).Object.(*corev1.ConfigMap).Data["value"]
			if strings.HasPrefix(value, prefix) {
				return count
			} else if strings.HasPrefix(value, "old") {
				count++
			}
		}
	}

	address, inFlight := s.startSlowNetwork(t)
	old := start(t, nil, os.Args[0], "leader", address, s.name, endpoint)
	deliver := await(t, "the delayed request", inFlight)
	writesUntil("old")
	must(t, old.Cmd.Process.Signal(syscall.SIGUSR1))
	await(t, "the successor", campaign(t, lock, usual).elected)
	must(t, s.write(ctx, config, "busy", "new"))
	must(t, s.write(ctx, config, "delayed", "new"))
	writesUntil("new")

	status := deliver()
	must(t, old.Cmd.Process.Signal(syscall.SIGCONT))
	old.Wait(t)
	must(t, s.write(ctx, s.admin, "busy", "end"))
	late := writesUntil("end")
	delayed, err := s.configMaps(s.admin).Get(ctx, "delayed", metav1.GetOptions{})
	must(t, err)
	value := delayed.Data["value"]
	t.Logf("%d late writes; the delayed request got status %d, and left the %s leader's value", late, status, value)
	if fenced && (late != 0 || status != http.StatusForbidden || value != "new") {
		t.Error("the old leader was not fenced")
	}
	if !fenced && (late == 0 || value != "old") {
		t.Error("a Lease stopped the late writes, so this experiment proves nothing")
	}
}
