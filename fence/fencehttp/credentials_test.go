package fencehttp_test

import (
	"encoding/base64"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/fencehttp"
)

func basic(userAndPassword string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(userAndPassword))
}

func credentials(userAndPassword string) string {
	return "Proxy-Authorization: " + basic(userAndPassword)
}

func TestPasswordOfTheUserFenceIsTheToken(t *testing.T) {
	s := newService(t)
	p := start(t, s)
	for _, c := range []struct {
		want    string
		headers []string
	}{
		{"200", []string{credentials("fence:42")}},
		{"200", []string{credentials("fence:42"), "Fencing-Token: 42"}},
		{"200", []string{credentials("alice:99"), "Fencing-Token: 42"}},
		{"200", []string{"Proxy-Authorization: Basic !", "Fencing-Token: 42"}},
		{"412 stale-token", []string{credentials("fence:41")}},
		{"428 token-required", []string{credentials("alice:43")}},
		{"400 bad-request", []string{credentials("fence:43"), "Fencing-Token: 44"}},
		{"400 bad-request", []string{credentials("fence:43"), "Fencing-Token: 43", "Fencing-Token: 44"}},
		{"400 bad-request", []string{credentials("fence:43"), credentials("fence:44")}},
		{"400 bad-request", []string{credentials("fence:43"), "Fencing-Resource: other"}},
		{"400 bad-request", []string{credentials("fence:")}},
		{"400 bad-request", []string{credentials("fence:$FENCING_TOKEN")}},
	} {
		before := s.requests()
		got := raw(t, p.url, line("PUT", s.URL+"/invoices/B", c.headers...))
		if forwarded := s.requests() > before; !got.is(c.want) || forwarded != (c.want == "200") {
			t.Errorf("PUT with %q: %v, forwarded %v; want %s", c.headers, got, forwarded, c.want)
		}
		if h := s.last(t).Header; h.Get("Proxy-Authorization") != "" || h.Get("Fencing-Token") != "42" {
			t.Errorf("the service got %v, want the token without credentials", h)
		}
	}
	p.wantMark("invoices/B", 42)
}

func TestTunnelsAndOtherHostsAreRefusedWithTheServicesName(t *testing.T) {
	s, other := newService(t), newService(t)
	p := start(t, s)
	for _, request := range [][2]string{
		{"PUT", other.URL + "/invoices/B"}, {"GET", other.URL + "/invoices/B"}, {"POST", other.URL + "/search"},
		{"POST", other.URL + "/.highwater/fence/seal"},
		{"PUT", "/invoices/B"}, // as from a relay, which leaves the host in its header
		{"CONNECT", strings.TrimPrefix(s.URL, "http://")},
	} {
		got := raw(t, p.url, line(request[0], request[1], credentials("fence:42"), "Fencing-Resource: invoices%2FB"))
		if !got.is("403 no-rule") || !strings.Contains(got.problem.Detail, s.URL) {
			t.Errorf("%s: %v, want 403 with %s", request, got, s.URL)
		}
	}
	if n := s.requests() + other.requests(); n != 0 {
		t.Errorf("%d requests were forwarded, want 0", n)
	}
	p.wantMark("invoices/B", 0)
}

// echoHost is a service that responds with the Host that it receives.
type echoHost struct{}

func (echoHost) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Request: r, Body: io.NopCloser(strings.NewReader(r.Host))}, nil
}

func TestServiceReceivesTheHostThatTheToolSigned(t *testing.T) {
	p := start(t, newService(t), func(c *fencehttp.Config) { c.Target, c.Transport = "https://Store:443", echoHost{} })
	for host, want := range map[string]string{"store": "store", "STORE": "STORE", "store:80": "store", "store:443": "store:443"} {
		if got := raw(t, p.url, line("PUT", "http://"+host+"/invoices/B", credentials("fence:42"))); got.body != want {
			t.Errorf("PUT to %s: %v, want the host %s", host, got, want)
		}
	}
}

func TestUserThatNamesALeaseWritesOnlyThere(t *testing.T) {
	simulateStore(t, func(t *testing.T, p *simulated) {
		as := func(user string) http.Header { return headers("Proxy-Authorization", basic(user+":50")) }
		p.seal("204", "dialy", 50)
		const user = "fence.ZGlhbHk" // dialy
		p.restart()
		for _, r := range [][3]string{{"PUT", "/b/daily/a", "x"}, {"DELETE", "/b/daily/a"}, {"POST", "/b?delete", deletion("daily/a")}} {
			got := p.want("412 stale-token", r[0], "http://store"+r[1], r[2], as(user))
			if want := "needs the lease daily, but token 50 is for dialy"; !strings.Contains(got.problem.Detail, want) {
				t.Errorf("%s got %v, want %q", r, got, want)
			}
		}
		for _, malformed := range []string{"fence.", "fence.daily/", "fence.ZGFpbHk=", "fence.Gw"} {
			p.want("400 bad-request", "PUT", "http://store/b/daily/a", "x", as(malformed))
		}
		p.want("200", "PUT", "/b/daily/a", "x", token(42)) // the holder is not locked out
		p.want("200", "PUT", "http://store/b/dialy/a", "x", as(user))
		p.want("200", "PUT", "http://store/b/tmp/a", "x", as(user))
		p.want("200", "GET", "http://store/b/daily/a", "", as(user))
		p.seal("204", "a:b@c%20%C3%A9", 50)
		const punctuated = "fence.YTpiQGMgw6k"
		p.want("200", "PUT", "http://store/b/a:b@c%20%C3%A9/a", "x", as(punctuated))
	})
}
