package connect

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// addressed is a connection that only knows where it leads.
type addressed struct {
	net.Conn
	to string
}

// simulated returns a Dialer on a network where addresses that begin with "drop" are silent.
func simulated(life context.Context, lookup func(context.Context, string) ([]string, error)) *Dialer {
	d := NewDialer(life, func() {})
	d.lookup = lookup
	d.connect = func(ctx context.Context, _, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "drop") {
			return nil, pause(ctx, dialTimeout, syscall.ETIMEDOUT)
		}
		return addressed{to: address}, nil
	}
	return d
}

func pause(ctx context.Context, d time.Duration, result error) error {
	select {
	case <-time.After(d):
		return result
	case <-ctx.Done():
		return ctx.Err()
	}
}

func wantDial(t *testing.T, d *Dialer, host, want string, after time.Duration) {
	t.Helper()
	began := time.Now()
	conn, err := d.Dial(t.Context(), "tcp", host+":80", 0)
	if err != nil || conn.(addressed).to != want+":80" || time.Since(began) != after {
		t.Errorf("got %v, %v after %v; want %s after %v", conn, err, time.Since(began), want, after)
	}
}

func TestSlowResolverDelaysOnlyTheFirstContact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := simulated(t.Context(), func(ctx context.Context, name string) ([]string, error) {
			return []string{"at-" + name}, pause(ctx, 5*time.Second, nil)
		})
		d.LookUp("n2")
		wantDial(t, d, "n1", "at-n1", 5*time.Second)
		synctest.Wait()
		wantDial(t, d, "n2", "at-n2", lookupGrace)
		wantDial(t, d, "n2", "at-n2", 0)
	})
}

func TestAddressesFollowTheResolverUntilItFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var addresses []string
		d := simulated(t.Context(), func(context.Context, string) ([]string, error) {
			if addresses == nil {
				return nil, errors.New("server failure")
			}
			return addresses, nil
		})
		_, err := d.Dial(t.Context(), "tcp", "db:80", 0)
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
			t.Errorf("an unknown name gave %v", err)
		}
		for _, address := range []string{"old", "new"} {
			addresses = []string{address}
			wantDial(t, d, "db", address, 0)
		}
		addresses = nil
		wantDial(t, d, "db", "new", 0)
	})
}

func TestEveryAddressIsTried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := simulated(t.Context(), func(context.Context, string) ([]string, error) {
			return []string{"drop-1", "good", "drop-2"}, nil
		})
		wantDial(t, d, "db", "good", 2*nextAddressDelay)
		wantDial(t, d, "db", "good", 0)
	})
}

func TestSlotReturnsToItsOwnAddress(t *testing.T) {
	for _, end := range []func(*Dialer){(*Dialer).EndDetours, func(*Dialer) { time.Sleep(detourLife) }} {
		synctest.Test(t, func(t *testing.T) {
			d := simulated(t.Context(), func(context.Context, string) ([]string, error) {
				return []string{"drop", "good"}, nil
			})
			wantDial(t, d, "db", "good", nextAddressDelay)
			synctest.Wait()
			d.connect = func(_ context.Context, _, address string) (net.Conn, error) { return addressed{to: address}, nil }
			end(d)
			wantDial(t, d, "db", "drop", 0)
		})
	}
}

func TestAddressesKeepTheirSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var found string
		d := simulated(t.Context(), func(context.Context, string) ([]string, error) { return strings.Fields(found), nil })
		for _, step := range []struct{ found, want string }{
			{"a b a c", "a b c"}, {"c a b", "a b c"}, {"d c b a", "a b c d"}, {"b c d", "d b c"}, {"c e f", "f e c"},
		} {
			found = step.found
			for slot, want := range strings.Fields(step.want) {
				conn, err := d.Dial(t.Context(), "tcp", "db:80", slot)
				if err != nil || conn.(addressed).to != want+":80" {
					t.Errorf("after a lookup of %q, slot %d got %v, %v; want %s", found, slot, conn, err, want)
				}
			}
		}
	})
}

func TestNewLimitKeepsAnIdleConnectionAndAppliesToLaterOnes(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.RemoteAddr)
	}))
	defer server.Close()
	p := NewPool(NewDialer(t.Context(), func() {}), 0, nil, 9)
	first := get(t, p, server.URL)
	p.SetLimit(1)
	if second := get(t, p, server.URL); second != first {
		t.Errorf("used %s and then %s, want one connection", first, second)
	}
	p.CloseIdleConnections()
	get(t, p, server.URL)
	if got := p.transport.Load().MaxConnsPerHost; got != 1 {
		t.Errorf("the limit is %d after a new connection, want 1", got)
	}
}

func TestNewSettingsKeepAConnectionWhileNoOtherOpens(t *testing.T) {
	for name, change := range map[string]func(*Pool){
		"limit": func(p *Pool) { p.SetLimit(5) },
		"TLS":   func(p *Pool) { p.GetTLS = sync.OnceValue(func() *tls.Config { return new(tls.Config) }) },
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				io.WriteString(w, r.RemoteAddr)
			}))
			defer server.Close()
			p := NewPool(NewDialer(t.Context(), func() {}), 0, nil, 9)
			client := &http.Client{Transport: p}
			unread, err := client.Get(server.URL)
			if err != nil {
				t.Fatal(err)
			}
			defer unread.Body.Close()
			server.Listener.Close()
			change(p)
			if _, err := client.Get(server.URL); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("an overlapping request returned %v, want a refused connection", err)
			}
			first, _ := io.ReadAll(unread.Body)
			if last := get(t, p, server.URL); last != string(first) {
				t.Errorf("used %s and then %s, want one connection", first, last)
			}
		})
	}
}

func TestEndedDialerStillConnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		life, end := context.WithCancel(t.Context())
		end()
		d := simulated(life, func(ctx context.Context, _ string) ([]string, error) {
			if err := pause(ctx, time.Second, nil); err != nil {
				return nil, err
			}
			return []string{"good"}, nil
		})
		wantDial(t, d, "n1", "good", time.Second)
	})
}

// get returns the body of a response through p.
func get(t *testing.T, p *Pool, url string) string {
	t.Helper()
	resp, err := (&http.Client{Transport: p}).Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestSuspectConnectionIsGivenUpOnlyForANewOne(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.RemoteAddr)
	}))
	defer server.Close()
	for name, fail := range map[string]func(context.Context) error{
		"no file descriptors": func(context.Context) error { return syscall.EMFILE },
		"no response":         func(ctx context.Context) error { return pause(ctx, time.Hour, nil) },
		"healthy":             nil,
	} {
		t.Run(name, func(t *testing.T) {
			d := NewDialer(t.Context(), func() {})
			var dials atomic.Int64
			connect := d.connect
			d.connect = func(ctx context.Context, network, address string) (net.Conn, error) {
				if dials.Add(1) > 1 && fail != nil {
					return nil, fail(ctx)
				}
				return connect(ctx, network, address)
			}
			p := NewPool(d, 0, nil, 1)
			defer p.CloseIdleConnections()
			first := get(t, p, server.URL)
			p.Suspect()
			for fail == nil && get(t, p, server.URL) == first { // a slow machine can miss replaceGrace
			}
			if last := get(t, p, server.URL); (last == first) != (fail != nil) {
				t.Errorf("used %s, then %s", first, last)
			}
		})
	}
}

func TestOnlyHTTP1IsOffered(t *testing.T) {
	for _, protocols := range [][]string{{"h2", "http/1.1"}, {"h2"}, {"http/1.1"}} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, r.TLS.NegotiatedProtocol)
		}))
		server.EnableHTTP2, server.TLS = true, &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
		server.StartTLS()
		config := server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
		config.NextProtos = protocols
		if got := get(t, NewPool(NewDialer(t.Context(), func() {}), 0, config, 0), server.URL); got != "http/1.1" {
			t.Errorf("%v negotiated %q", protocols, got)
		}
		server.Close()
	}
}
