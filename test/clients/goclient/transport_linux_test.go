package goclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// Without retries, any response that is misread, and any closed connection that is reused, fails a call.
func TestOneAttemptSufficesThroughBalancers(t *testing.T) {
	testkit.SkipIfShort(t, "requires haproxy and nginx")
	t.Parallel()
	// The long timeout keeps an overloaded machine from causing an election.
	nodes := clustertest.Start(t, clustertest.Config{TokenFloor: "1", Args: []string{"--raft-timeout", "3s"}})
	defer nodes.Close()
	addrs := []string{nodes.Addr(0), nodes.Addr(1), nodes.Addr(2)}
	for name, endpoint := range map[string]string{
		"haproxy-tcp":  haproxy(t, balancer{Nodes: addrs, Mode: "tcp", Balance: "roundrobin"}),
		"haproxy-http": haproxy(t, balancer{Nodes: addrs, Mode: "http", Balance: "roundrobin"}),
		"nginx":        nginx(t, balancer{Nodes: addrs}), // closes a connection after 10 requests
	} {
		c := newClient(t, client.Config{Endpoints: []string{endpoint}, OneAttempt: true, AttemptTimeout: testkit.Patience})
		var workers sync.WaitGroup
		for worker := range 4 {
			workers.Go(func() {
				for round := range 10 {
					if err := useEveryMethod(t.Context(), c, fmt.Sprint(name, "/", worker, "/", round)); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				}
			})
		}
		workers.Wait()
		var backup bytes.Buffer
		if err := c.Backup(t.Context(), &backup, true); err != nil || backup.Len() == 0 {
			t.Errorf("%s: backup of %d bytes, %v", name, backup.Len(), err)
		}
		check(t, c.Close())
	}
}

func useEveryMethod(ctx context.Context, c *client.Client, resource string) error {
	grant, err := c.Acquire(ctx, lease.AcquireRequest{Resource: resource, Holder: "A", TTL: time.Hour})
	if err != nil {
		return err
	}
	_, err = c.Acquire(ctx, lease.AcquireRequest{Resource: resource, Holder: "B"})
	if !errors.Is(err, lease.ErrLeaseHeld) {
		return fmt.Errorf("second acquire: %w", err)
	}
	if _, err := c.Renew(ctx, lease.RenewRequest{Resource: resource, Token: grant.Token}); err != nil {
		return err
	}
	if got, err := c.Get(ctx, resource); err != nil || got.Token != grant.Token {
		return fmt.Errorf("read token %d: %w", got.Token, err)
	}
	return c.Release(ctx, lease.ReleaseRequest{Resource: resource, Token: grant.Token})
}

// net/http reads the proxy settings once, so the client runs in another process.
func TestProxyFromTheEnvironmentIsUsed(t *testing.T) {
	const host = "highwater.invalid"
	if os.Getenv("TEST_PROXY_CLIENT") != "" {
		c := newClient(t, client.Config{Endpoints: []string{"http://" + host}, OneAttempt: true})
		check(t, release(t.Context(), c))
		return
	}
	var proxied atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxied.Store(r.URL.Host == host)
		_, _ = io.WriteString(w, `{"released":true}`)
	}))
	defer proxy.Close()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = []string{"TEST_PROXY_CLIENT=1", "HTTP_PROXY=" + proxy.URL}
	testkit.Run(t, cmd)
	if !proxied.Load() {
		t.Errorf("the proxy got no request for %s, want the client's", host)
	}
}

// By default, nginx avoids a node for 10 s after a failure, so a rolling restart can leave it with none.
func TestNginxConfigurationSurvivesARollingRestart(t *testing.T) {
	testkit.SkipIfShort(t, "requires nginx")
	t.Parallel()
	var down atomic.Int64
	var addrs []string
	for i := range int64(3) {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if down.Load() == i {
				panic(http.ErrAbortHandler)
			}
			_, _ = io.WriteString(w, `{"released":true}`)
		}))
		defer node.Close()
		addrs = append(addrs, node.Listener.Addr().String())
	}
	c := newClient(t, client.Config{Endpoints: []string{nginx(t, balancer{Nodes: addrs})}, OneAttempt: true})
	for i := range int64(3) {
		down.Store(i)
		for range 9 {
			check(t, release(t.Context(), c))
		}
	}
}
