package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// listing is a session that lists the leases with tokens from first to last.
func listing(first, last int) step {
	var leases []string
	for n := first; n <= last; n++ {
		leases = append(leases, fmt.Sprintf(`{"resource":"%d","token":%d}`, n, n))
	}
	return say(200, fmt.Sprintf(`{"session":"%s","ttl_ms":4000,"remaining_ms":4000,"leases":[%s]}`,
		lease.SessionID{1}, strings.Join(leases, ",")))
}

// numbered grants or releases a resource whose name ends in its token.
func numbered(r *http.Request) (*http.Response, error) {
	const body = `{"resource":%q,"token":%s,"ttl_ms":4000,"remaining_ms":4000,"released":true}`
	return say(200, fmt.Sprintf(body, strings.TrimPrefix(r.URL.Path, "/v1/leases/"), path.Base(r.URL.Path)))(r)
}

// holdSession opens a session with n leases. Requests go to the route named by their path's second segment.
func holdSession(t *testing.T, n int, routes map[string]step) (*client.HeldSession, []*client.Held, *script) {
	s := new(script).then(listing(1, 0), func(r *http.Request) (*http.Response, error) {
		return routes[strings.Split(r.URL.Path, "/")[2]](r)
	})
	session, err := newClient(t, s, client.Config{}).HoldSession(t.Context(), lease.CreateSessionRequest{Holder: "A"})
	check(t, err)
	leases := make([]*client.Held, n)
	for i := range leases {
		leases[i], err = session.Hold(t.Context(), lease.AcquireRequest{Resource: fmt.Sprint(i + 1)})
		check(t, err)
	}
	return session, leases, s
}

func TestSessionKeepsTenThousandLeasesWithOneHeartbeat(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	synctest.Test(t, func(t *testing.T) {
		events, w := io.Pipe()
		defer w.Close()
		session, leases, s := holdSession(t, 10_000, map[string]step{
			"sessions": listing(2, 1001), "leases": numbered, "events": streaming(events),
		})
		io.WriteString(w, strings.Replace(eventText(9000), "granted", "revoked", 1))
		time.Sleep(5500 * time.Millisecond)
		check(t, session.Close())
		for _, h := range leases {
			want := client.ErrClosed
			if h.Token() == 1 || h.Token() == 9000 {
				want = lease.ErrLeaseLost
			}
			wantCause(h.Context(), t, want)
			check(t, h.Close())
		}
		if s.count("PUT") != 5 || s.count("DELETE") != 1 {
			t.Errorf("%d heartbeats and %d deletions, want 5 and 1", s.count("PUT"), s.count("DELETE"))
		}
	})
}

func TestLargeSessionDetectsLossWithKeyLimitedToPrefix(t *testing.T) {
	for _, reason := range []string{"revoked", "released", "abandoned"} {
		bubble(t, reason, func(t *testing.T) {
			events, w := io.Pipe()
			defer w.Close()
			session, _, _ := holdSession(t, 0, map[string]step{
				"sessions": listing(1, 1000), "leases": numbered,
				"events": func(r *http.Request) (*http.Response, error) {
					if q := r.URL.Query(); q.Get("prefix") == "shards/" && strings.Contains(q.Get("types"), reason) {
						return streaming(events)(r)
					}
					return say(403, problem("forbidden", 403, ""))(r)
				},
			})
			defer session.Close()
			var last *client.Held
			for n := 1; n <= 1001; n++ {
				h, err := session.Hold(t.Context(), lease.AcquireRequest{Resource: fmt.Sprintf("shards/%d/%d", n, n)})
				check(t, err)
				last = h
			}
			go io.WriteString(w, strings.Replace(eventText(1001), "granted", reason, 1))
			synctest.Wait()
			wantCause(last.Context(), t, lease.ErrLeaseLost)
		})
	}
}

func TestLostSessionCancelsItsLeases(t *testing.T) {
	for name, heartbeat := range map[string]step{"hangs": hang, "ended": say(410, problem("session-lost", 410, ""))} {
		bubble(t, name, func(t *testing.T) {
			session, leases, _ := holdSession(t, 1, map[string]step{"sessions": heartbeat, "leases": numbered})
			deadline := leases[0].Deadline()
			<-leases[0].Context().Done()
			if time.Until(deadline) <= 0 {
				t.Error("cancelled too late")
			}
			wantCause(leases[0].Context(), t, lease.ErrLeaseLost)
			wantCause(session.Context(), t, lease.ErrSessionLost)
			_, err := session.Hold(t.Context(), lease.AcquireRequest{Resource: "2"})
			if !errors.Is(err, lease.ErrSessionLost) {
				t.Errorf("err = %v", err)
			}
		})
	}
}

func TestSessionReleasesLeasesOfFailedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		var releases atomic.Int64
		session, leases, _ := holdSession(t, 1, map[string]step{
			"sessions": listing(1, 2),
			"leases": func(r *http.Request) (*http.Response, error) {
				if broken.Load() {
					return cut(r)
				}
				if r.Method == http.MethodDelete {
					releases.Add(1)
				}
				return numbered(r)
			},
		})
		broken.Store(true)
		_, err := session.Hold(context.Background(), lease.AcquireRequest{Resource: "2"})
		if err == nil || leases[0].Close() == nil {
			t.Fatal("no error")
		}
		broken.Store(false)
		time.Sleep(time.Minute)
		if releases.Load() != 2 {
			t.Errorf("%d releases, want 2", releases.Load())
		}
	})
}
