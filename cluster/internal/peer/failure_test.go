package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestCertificateFailuresNameTheCauseAndTheSide(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	issue := func(id string, ip net.IP, from, until time.Duration) tls.Certificate {
		return ours.issue(&x509.Certificate{
			URIs: []*url.URL{NodeURI(id)}, IPAddresses: []net.IP{ip},
			NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until),
		})
	}
	here, elsewhere := net.IPv4(127, 0, 0, 1), net.IPv4(127, 0, 0, 9)
	n1, n2 := ours.node("n1"), ours.node("n2")
	for _, test := range []struct {
		own, peer     tls.Certificate
		cause, detail string
	}{
		{n1, n2, "", ""},
		{n1, issue("n2", here, -2*time.Hour, -time.Hour), CauseCertificateExpired, "its certificate expired at"},
		{n1, issue("n2", here, time.Hour, 2*time.Hour), CauseCertificateExpired, "its certificate is not valid until"},
		{n1, theirs.node("n2"), CauseCertificateUntrusted, "n1 does not trust its certificate"},
		{n1, issue("n2", elsewhere, -time.Hour, time.Hour), CauseCertificateName, "valid for 127.0.0.9"},
		{n1, ours.node("n3"), CauseCertificateName, "its certificate is for another name"},
		{issue("n1", here, -2*time.Hour, -time.Hour), n2, CauseCertificateExpired, "of n1, which expired at"},
		{theirs.node("n1"), n2, CauseCertificateUntrusted, "it rejects the certificate of n1"},
		{ours.node("n3"), n2, CauseCertificateName, "of n1: the certificate is for node n3"},
	} {
		a, b := newPort(t, "n1", "c", ours.with(test.own)), newPort(t, "n2", "c", ours.with(test.peer))
		got := queryUntilAnswered(t, a.Network, b.Addr())
		if got.Cause != test.cause || !strings.Contains(got.Detail, test.detail) {
			t.Errorf("got %+v, want %s: %s", got, test.cause, test.detail)
		}
	}
	plain, secured := newPort(t, "n1", "c"), newPort(t, "n2", "c", ours.with(n2))
	for _, pair := range [][2]*Network{{plain.Network, secured.Network}, {secured.Network, plain.Network}} {
		if got := queryUntilAnswered(t, pair[0], pair[1].Addr()); got.Cause != CauseClosed {
			t.Errorf("with TLS on one side: %+v", got)
		}
	}
}

// queryUntilAnswered repeats a status query that times out, as it can on a stalled machine.
func queryUntilAnswered(t *testing.T, from *Network, addr string) Failure {
	for range 10 {
		from.Status(t.Context(), addr)
		if from.LastFailure(addr).Cause != CauseTimeout {
			break
		}
	}
	return from.LastFailure(addr)
}

func TestNetworkFailuresAreLoggedOncePerCause(t *testing.T) {
	b := newPort(t, "n2", "c")
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	noDNS := &net.Dialer{Resolver: &net.Resolver{
		PreferGo: true,
		Dial:     func(context.Context, string, string) (net.Conn, error) { return nil, io.ErrClosedPipe },
	}}
	var target string
	var log strings.Builder
	a := newPort(t, "n1", "c", func(c *Config) {
		c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		c.Dial = func(_ context.Context, _ string) (net.Conn, error) { return noDNS.Dial("tcp", target) }
	})
	for _, step := range []struct {
		target, cause string
		timeout       time.Duration
	}{
		{"127.0.0.1:1", CauseRefused, time.Minute},
		{"127.0.0.1:1", CauseRefused, time.Minute},
		{"n2.invalid:1", CauseDNS, time.Minute},
		{silent.Addr().String(), CauseTimeout, 50 * time.Millisecond},
	} {
		target = step.target
		ctx, cancel := context.WithTimeout(t.Context(), step.timeout)
		a.Status(ctx, "n2:8401")
		cancel()
		got := a.LastFailure("n2:8401")
		if got.Cause != step.cause || strings.Count(log.String(), "cause="+step.cause) != 1 {
			t.Fatalf("%s: got %+v, want %s; log:\n%s", step.target, got, step.cause, &log)
		}
	}
	target = b.Addr()
	got := queryUntilAnswered(t, a.Network, "n2:8401")
	if got != (Failure{}) || !strings.Contains(log.String(), "reachable again") {
		t.Errorf("after a success: %+v; log:\n%s", got, &log)
	}
}
