package setup

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

const (
	expiryNotice = 30 * 24 * time.Hour
	caHint       = "restore the cluster's CA and its key in %s; to replace the CA, see Rotate the CA in docs/operate/security.md"
)

// caCopy returns the file to write as m's copy of the cluster's CA file. It fails if no CA in that file has signed m's
// current certificate.
func (c *configuration) caCopy(m *member) (file, error) {
	source := c.path(certsDir, caFile)
	bundle, content, err := c.trustedCAs()
	signed := func(ca *x509.Certificate) bool { return m.cert.CheckSignatureFrom(ca) == nil }
	if err == nil && m.cert != nil && !slices.ContainsFunc(bundle, signed) {
		err = fmt.Errorf("%s: must contain the CA that signed %s", source, c.path(m.ID, m.ID+".crt"))
	}
	if err != nil {
		return file{}, hint.With(err, caHint, c.path(certsDir))
	}
	return file{path: c.path(m.ID, caFile), content: string(content), what: "copied from " + source, format: certificateFormat}, nil
}

// trustedCAs returns the certificates that the CA file has after the update, and its content.
func (c *configuration) trustedCAs() (_ []*x509.Certificate, content []byte, _ error) {
	path := c.path(certsDir, caFile)
	if c.bundle != nil {
		bundle, err := certs.Parse(path, c.bundle)
		return bundle, c.bundle, err
	}
	bundle, err := certs.Read(path)
	if err != nil {
		return nil, nil, err
	}
	content, err = os.ReadFile(path)
	return bundle, content, err
}

// newCertificate returns a TLS key and a certificate for m, or nothing if m can keep its current pair.
func (c *configuration) newCertificate(m *member, r Request) ([]file, error) {
	peerHost, _, _ := net.SplitHostPort(m.peerAddr())
	peerHost, err := ParseHost(m.settings.path+": HIGHWATER_CLUSTER_ADVERTISE", peerHost)
	if err != nil {
		return nil, err
	}
	hosts := union(nil, slices.Concat([]string{m.Host, peerHost}, m.hosts, c.names, r.Names)...)
	m.nextHosts = hosts
	certPath, keyPath := c.path(m.ID, m.ID+".crt"), c.path(m.ID, m.ID+".key")
	// Check that the key matches the certificate. It may not, if a run was killed between writing the two files.
	_, unusable := textfile.KeyPair(certPath, keyPath)
	lacks := func(host string) bool { return !slices.Contains(certs.Hosts(m.cert), host) }
	if !r.Renew && m.cert != nil && unusable == nil && !slices.ContainsFunc(hosts, lacks) {
		if time.Until(m.cert.NotAfter) < expiryNotice {
			c.warn("%s is valid only until %s; add --renew", certPath, m.cert.NotAfter.Format(time.DateOnly))
		}
		return nil, nil
	}
	pair, err := certs.NewPair(cmp.Or(c.signer, c.path(certsDir)), certs.Node(m.ID, hosts, nodeDays))
	until := pair.NotAfter.Format(time.DateOnly)
	if err == nil && time.Until(pair.NotAfter) < 0 {
		err = fmt.Errorf("the CA expired on %s", until)
	}
	if err != nil {
		return nil, hint.With(err, caHint, c.path(certsDir))
	}
	if time.Until(pair.NotAfter) < expiryNotice {
		c.warn("the CA is valid only until %s; see Rotate the CA in docs/operate/security.md", until)
	}
	if m.cert == nil && !m.isNew {
		c.warn("%s was missing, so the new one is only for %s; if clients use another name, such as the cluster's, "+
			"add it with --name before you copy", certPath, strings.Join(hosts, ", "))
	}
	issued := fmt.Sprintf("issued for %s, valid until %s", strings.Join(hosts, ", "), until)
	return []file{
		{path: keyPath, content: string(pair.Key), what: "new TLS key", format: tlsKeyFormat},
		{path: certPath, content: string(pair.Certificate), what: issued, format: certificateFormat, mode: 0o644},
	}, nil
}
