package main

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// cert is a minimal certificate authority. Users who have a CA can issue equivalent certificates with it; see the help
// of "cert node".
type cert struct {
	Init   certInit   `cmd:"" help:"Generate a CA: ca.crt and ca.key."`
	Node   certNode   `cmd:"" help:"Generate a node certificate: ID.crt and ID.key."`
	Client certClient `cmd:"" help:"Generate a client certificate: NAME.crt and NAME.key."`
}

type certFlags struct {
	printFlags
	Dir string `default:"certs" help:"Directory of the CA and the generated files. Default: ${default}."`
}

type certInit struct {
	certFlags
	Days int `default:"3650" help:"Validity in days. Default: ${default}."`
}

type certNode struct {
	certFlags
	ID   string   `name:"id" required:"" help:"The node's --node-id. Stored as the URI urn:highwater:node:ID, which peers require. A final * stands for any number, as in highwater-*."`
	Host []string `name:"host" required:"" help:"Host name or IP address of the node. Repeatable."`
	Days int      `default:"825" help:"Validity in days. Default: ${default}."`
}

// name returns the base name of the files: the ID without a final "*" or "-*".
func (c *certNode) name() string {
	if prefix, ok := strings.CutSuffix(c.ID, "*"); ok && prefix != "" {
		return strings.TrimSuffix(prefix, "-")
	}
	return c.ID
}

type certClient struct {
	certFlags
	Name string `required:"" help:"Client name, stored as the common name."`
	Days int    `default:"825" help:"Validity in days. Default: ${default}."`
}

func (c *certInit) Validate() error { return checkDays(c.Days) }

func (c *certNode) Validate() error {
	if c.ID == "" || len(c.Host) == 0 {
		return nil // kong reports missing flags after Validate
	}
	if err := cluster.CheckNodeID("--id", c.name()); err != nil {
		return err
	}
	for _, host := range c.Host {
		if net.ParseIP(host) == nil && !isHostname(host) {
			return lease.BadRequest("--host", "must be a host name or an IP address without a port, not %q", host)
		}
	}
	return checkDays(c.Days)
}

func (c *certClient) Validate() error {
	if c.Name == "" {
		return nil
	}
	if filepath.Base(c.Name) != c.Name || c.Name == "." || c.Name == "ca" {
		return lease.BadRequest("--name", "must be a file name other than ca, not %q", c.Name)
	}
	return cmp.Or(lease.CheckHolder("--name", c.Name), checkDays(c.Days))
}

func checkDays(days int) error { return checkRange("--days", days, 1, 36500) }

// isHostname reports whether a string is valid as a certificate's DNS name. The first label may be a wildcard.
var isHostname = regexp.MustCompile(`^(\*\.)?([A-Za-z0-9_-]{1,63}\.)*[A-Za-z0-9_-]{1,63}$`).MatchString

func (c *certInit) Run(out *streams) error {
	template := newTemplate("highwater CA", c.Days)
	template.IsCA = true
	template.MaxPathLenZero = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}
	return c.issue(out, template, nil, "ca")
}

func (c *certNode) Run(out *streams) error {
	template := newTemplate(c.ID, c.Days)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	// A node is a server to clients and nodes, and a client to other nodes.
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	template.URIs = []*url.URL{cluster.NodeURI(c.ID)}
	for _, host := range c.Host {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return c.sign(out, template, c.name())
}

func (c *certClient) Run(out *streams) error {
	template := newTemplate(c.Name, c.Days)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return c.sign(out, template, c.Name)
}

// newTemplate returns the fields that all certificates share. Validity starts an hour early, for clocks that are
// behind.
func newTemplate(name string, days int) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{ // x509.CreateCertificate generates the serial number
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-time.Hour),
		NotAfter:              now.AddDate(0, 0, days),
		BasicConstraintsValid: true,
	}
}

type issuer struct {
	cert *x509.Certificate
	key  any
}

// sign issues a certificate from the CA in the directory.
func (c certFlags) sign(out *streams, template *x509.Certificate, name string) error {
	var ca issuer
	block, err := readPEM(filepath.Join(c.Dir, "ca.crt"))
	if err == nil {
		ca.cert, err = x509.ParseCertificate(block)
	}
	if err == nil {
		block, err = readPEM(filepath.Join(c.Dir, "ca.key"))
	}
	if err == nil {
		ca.key, err = x509.ParsePKCS8PrivateKey(block)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return hint.With(err, "create a CA with highwater cert init")
	}
	if err != nil {
		return err
	}
	if template.NotAfter.After(ca.cert.NotAfter) {
		template.NotAfter = ca.cert.NotAfter
	}
	return c.issue(out, template, &ca, name)
}

// issued is the JSON output of the cert commands.
type issued struct {
	Certificate string    `json:"certificate"`
	Key         string    `json:"key"`
	NotAfter    time.Time `json:"not_after"`
}

// issue generates a TLS key and its certificate, which is self-signed if by is nil.
func (c certFlags) issue(out *streams, template *x509.Certificate, by *issuer, name string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	if by == nil {
		by = &issuer{template, key}
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, by.cert, key.Public(), by.key)
	if err != nil {
		return err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	certPath, keyPath := filepath.Join(c.Dir, name+".crt"), filepath.Join(c.Dir, name+".key")
	made := issued{certPath, keyPath, template.NotAfter.UTC().Truncate(time.Second)}
	if err := writePEM(made.Key, "PRIVATE KEY", secret, 0o600); err != nil {
		return err
	}
	if err := writePEM(made.Certificate, "CERTIFICATE", certificate, 0o644); err != nil {
		os.Remove(made.Key) // useless alone, and it would block a retry
		return err
	}
	return out.print(made, func(w io.Writer) {
		fmt.Fprintf(w, "%s\n%s\nvalid until %s\n", made.Certificate, made.Key, made.NotAfter.Format(time.RFC3339))
	})
}

func readPEM(path string) ([]byte, error) {
	data, err := textfile.ReadPEM(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, fmt.Errorf("%s: not a PEM file", path)
	}
	return block.Bytes, nil
}

// writePEM creates a file. It never overwrites one, because replacing a CA's key would invalidate all its certificates.
func writePEM(path, kind string, data []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	err = pem.Encode(f, &pem.Block{Type: kind, Bytes: data})
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
