package peer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"
)

// authority is a CA for one test.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{t: t, pool: x509.NewCertPool()}
	template := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	pair := a.issue(template)
	a.cert, a.key = pair.Leaf, pair.PrivateKey.(*ecdsa.PrivateKey)
	a.pool.AddCert(a.cert)
	return a
}

func (a *authority) issue(template *x509.Certificate) tls.Certificate {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	if template.NotAfter.IsZero() {
		template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	}
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		a.t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

// node issues a certificate for 127.0.0.1 that names these nodes.
func (a *authority) node(ids ...string) tls.Certificate {
	template := &x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, id := range ids {
		template.URIs = append(template.URIs, NodeURI(id))
	}
	return a.issue(template)
}

// with returns the TLS settings of a node that presents pair and trusts a.
func (a *authority) with(pair tls.Certificate) func(*Config) {
	config := &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: a.pool, ClientCAs: a.pool,
		ClientAuth: tls.RequireAndVerifyClientCert,
	}
	return func(c *Config) { c.TLS = &TLS{Server: config, Client: func() *tls.Config { return config }} }
}

// On a secured cluster port, each end proves which node it is. No other certificate is accepted, for any kind of
// connection.
func TestClusterPortAcceptsOnlyNodeCertificates(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	b := newPort(t, "n2", "c", ours.with(ours.node("n2")))
	b.HandleForward(echo)

	a := newPort(t, "n1", "c", ours.with(ours.node("n1")))
	conn, err := a.DialForward(t.Context(), b.id.ServerID(), b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	wantEcho(t, conn)
	shared := newPort(t, "n3", "c", ours.with(ours.node("n1", "n3")))
	if _, err := shared.DialForward(t.Context(), b.id.ServerID(), b.Addr()); err != nil {
		t.Errorf("a certificate for several nodes: %v", err)
	}

	client := func(uris ...*url.URL) tls.Certificate {
		return ours.issue(&x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, URIs: uris})
	}
	expired := ours.issue(&x509.Certificate{
		URIs: []*url.URL{NodeURI("n1")}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour),
	})
	for name, c := range map[string]struct {
		change func(*Config)
		says   string
	}{
		"no TLS":                {func(*Config) {}, ""},
		"a client":              {ours.with(client()), "is not a node's"},
		"another node":          {ours.with(ours.node("n3")), "the certificate is for node n3"},
		"a name that begins so": {ours.with(client(NodeURI("n11"))), "the certificate is for node n11"},
		"another CA's node":     {ours.with(theirs.node("n1")), ""},
		"expired":               {ours.with(expired), ""},
		"a server only": {ours.with(ours.issue(&x509.Certificate{
			URIs: []*url.URL{NodeURI("n1")}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		})), ""},
		"it believes another CA": {theirs.with(ours.node("n1")), "TLS: "},
	} {
		t.Run(name, func(t *testing.T) {
			a := newPort(t, "n1", "c", c.change)
			if conn, err := a.DialForward(t.Context(), b.id.ServerID(), b.Addr()); err == nil {
				conn.Close()
				t.Error("it was let in")
			} else if !strings.Contains(err.Error(), c.says) {
				t.Errorf("refused with %v, want %q", err, c.says)
			}
			if _, err := a.Status(t.Context(), b.Addr()); err == nil {
				t.Error("it was told the status")
			}
		})
	}

	// The dialler verifies the other end too.
	for name, pair := range map[string]tls.Certificate{
		"another node": ours.node("n3"), "no node": ours.node(), "another CA's": theirs.node("n2"),
		"for another host": ours.issue(&x509.Certificate{
			URIs: []*url.URL{NodeURI("n2")}, DNSNames: []string{"n2.example.org"},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}),
	} {
		fake := newPort(t, "n2", "c", ours.with(pair))
		fake.HandleForward(echo)
		if conn, err := a.DialForward(t.Context(), fake.id.ServerID(), fake.Addr()); err == nil {
			conn.Close()
			t.Errorf("an acceptor with a certificate of %s was believed", name)
		}
	}
	// It also distrusts a report that this node was removed, which would make it exit.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	certificate := make(chan tls.Certificate, 1)
	go func() {
		for pair := range certificate {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			conn := tls.Server(raw, &tls.Config{Certificates: []tls.Certificate{pair}})
			var h Hello
			if kind, err := readHello(conn, &h); err == nil {
				writeHello(conn, kind, welcome{Refused: "removed", Removed: true})
			}
			conn.Close()
		}
	}()
	defer close(certificate)
	for name, want := range map[string]bool{"": false, "n3": false, "n2": true} {
		told := false
		a := newPort(t, "n1", "c", ours.with(ours.node("n1")), func(c *Config) { c.Removed = func(string) { told = true } })
		pair := ours.node()
		if name != "" {
			pair = ours.node(name)
		}
		certificate <- pair
		if _, err := a.DialForward(t.Context(), b.id.ServerID(), l.Addr().String()); !errors.Is(err, errRemoved) || told != want {
			t.Errorf("a certificate of %q says that the node was removed: %v, believed: %t", name, err, told)
		}
	}
	plain := newPort(t, "n2", "c")
	if _, err := a.Status(t.Context(), plain.Addr()); err == nil {
		t.Error("an acceptor without TLS was believed")
	}
}

func TestWildcardCoversOnlyOrdinals(t *testing.T) {
	ca := newAuthority(t)
	shared := ca.with(ca.node("hw-*"))
	server := newPort(t, "hw-0", "c", shared)
	for id, want := range map[string]bool{"hw-1": true, "hw-12": true, "hw-": false, "hw-2-0": false, "n1": false} {
		if _, err := newPort(t, id, "c", shared).Status(t.Context(), server.Addr()); (err == nil) != want {
			t.Errorf("%s: got %v, want accepted = %v", id, err, want)
		}
	}
}
