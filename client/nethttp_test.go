package client_test

// The tests in this file check what the client assumes about net/http, so that a new Go cannot change it in silence.

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// eachTransport runs a test with the default transport, and with a custom one that speaks HTTP/1.1 or HTTP/2. The
// client makes one attempt, and has a connection already.
func eachTransport(t *testing.T, test func(t *testing.T, c *client.Client, serve func(http.HandlerFunc))) {
	for _, kind := range []string{"default", "HTTP1", "HTTP2"} {
		t.Run(kind, func(t *testing.T) {
			var handler atomic.Pointer[http.HandlerFunc]
			serve := func(h http.HandlerFunc) { handler.Store(&h) }
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				(*handler.Load())(w, r)
			}))
			server.EnableHTTP2, server.Config.ErrorLog = kind == "HTTP2", log.New(io.Discard, "", 0)
			server.StartTLS()
			defer server.Close()
			config := client.Config{Endpoints: []string{server.URL}, OneAttempt: true, HTTP: server.Client()}
			if kind == "default" {
				config.HTTP, config.TLS = nil, server.Client().Transport.(*http.Transport).TLSClientConfig
			}
			c := newClient(t, nil, config)
			defer c.Close()
			serve(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"released":true}`) })
			check(t, calls["release"](t.Context(), c))
			test(t, c, serve)
		})
	}
}

func TestNetHTTPSendsNoWriteTwice(t *testing.T) {
	for _, call := range []string{"acquire", "renew", "release", "next", "move"} {
		t.Run(call, func(t *testing.T) {
			eachTransport(t, func(t *testing.T, c *client.Client, serve func(http.HandlerFunc)) {
				var writes atomic.Int64
				serve(func(w http.ResponseWriter, r *http.Request) {
					if r.Method == http.MethodGet {
						io.WriteString(w, `{}`)
						return
					}
					writes.Add(1)
					panic(http.ErrAbortHandler)
				})
				if err := calls[call](t.Context(), c); !errors.Is(err, lease.ErrOutcomeUnknown) || writes.Load() != 1 {
					t.Errorf("got %v after %d writes, want an unknown outcome after 1", err, writes.Load())
				}
			})
		})
	}
}

// The trace must report the connection, and the node must see the cancellation, whatever its cause.
func TestNetHTTPCancelsAWriteThatItHasSent(t *testing.T) {
	eachTransport(t, func(t *testing.T, c *client.Client, serve func(http.HandlerFunc)) {
		ctx, cancel := context.WithCancelCause(t.Context())
		noticed := make(chan struct{})
		serve(func(_ http.ResponseWriter, r *http.Request) {
			cancel(&net.OpError{Op: "dial", Err: errors.New("the database is down")})
			<-r.Context().Done()
			close(noticed)
		})
		if err := calls["next"](ctx, c); !errors.Is(err, lease.ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want an unknown outcome and a cancellation", err)
		}
		<-noticed
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestTruncatedBackupFails(t *testing.T) {
	for _, end := range []string{"the connection breaks", "the context ends with io.EOF"} {
		t.Run(end, func(t *testing.T) {
			eachTransport(t, func(t *testing.T, c *client.Client, serve func(http.HandlerFunc)) {
				ctx, cancel := context.WithCancelCause(t.Context())
				defer cancel(nil)
				received := make(chan struct{})
				serve(func(w http.ResponseWriter, r *http.Request) {
					io.WriteString(w, "h")
					http.NewResponseController(w).Flush()
					<-received
					if end != "the connection breaks" {
						cancel(io.EOF)
						<-r.Context().Done()
					}
					panic(http.ErrAbortHandler)
				})
				if c.Backup(ctx, writerFunc(func(p []byte) (int, error) { close(received); return len(p), nil }), false) == nil {
					t.Error("Backup succeeded, want an error")
				}
			})
		})
	}
}

// A node refuses a restore before it has read the file, which may be a slow pipe.
func TestRefusedRestoreDoesNotWaitForItsFile(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			io.WriteString(w, `{"floor":1}`)
			return
		}
		body := problem("forbidden", http.StatusForbidden, "")
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, body)
	}))
	defer server.Close()
	file, slow := io.Pipe()
	defer slow.Close()
	go io.WriteString(slow, "the start")
	c := newClient(t, nil, client.Config{Endpoints: []string{server.URL}})
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := c.Restore(ctx, file, lease.RestoreRequest{}); !errors.Is(err, &lease.Error{Code: lease.CodeForbidden}) {
		t.Errorf("got %v, want the refusal", err)
	}
}
