package client_test

import (
	"bytes"
	"crypto/rand"
	"log"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"

	"github.com/highwater/highwater/client"
)

func TestNameWhoseAddressACustomTransportChoosesIsReportedOnce(t *testing.T) {
	defer log.SetOutput(log.Writer())
	for _, test := range []struct {
		name, addresses string
		want            int
	}{
		{rand.Text() + ".invalid", "127.0.0.2 127.0.0.3", 1},
		{"dual-stack.invalid", "::1 127.0.0.1", 0},
		{"listed-twice.invalid", "127.0.0.2 127.0.0.2", 0},
		{"localhost", "127.0.0.1 ::1 fe80::1", 0},
	} {
		var logged bytes.Buffer
		log.SetOutput(&logged)
		s := new(script).then(func(r *http.Request) (*http.Response, error) {
			var found httptrace.DNSDoneInfo
			for address := range strings.FieldsSeq(test.addresses) {
				found.Addrs = append(found.Addrs, net.IPAddr{IP: net.ParseIP(address)})
			}
			trace := httptrace.ContextClientTrace(r.Context())
			trace.DNSStart(httptrace.DNSStartInfo{Host: r.URL.Hostname()})
			trace.DNSDone(found)
			return released(r)
		})
		c := newClient(t, s, client.Config{Endpoints: []string{"http://" + test.name}})
		for range 2 {
			check(t, calls["release"](t.Context(), c))
		}
		if got := strings.Count(logged.String(), "list every node as an endpoint"); got != test.want {
			t.Errorf("addresses %s caused %d warnings, want %d: %s", test.addresses, got, test.want, &logged)
		}
	}
}
