// Package certs is a minimal certificate authority, which keeps its files in one directory.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

// IsHostname reports whether a string is valid as a certificate's DNS name. The first label may be a wildcard.
var IsHostname = regexp.MustCompile(`^(\*\.)?([A-Za-z0-9_-]{1,63}\.)*[A-Za-z0-9_-]{1,63}$`).MatchString

// NewCA generates ca.crt and ca.key.
func NewCA(dir string, days int) (Issued, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Issued{}, err
	}
	pair, err := NewCAPair(days)
	if err != nil {
		return Issued{}, err
	}
	return pair.save(dir, "ca")
}

// NewCAPair is NewCA without writing files.
func NewCAPair(days int) (Pair, error) {
	template := newTemplate("highwater CA", days)
	template.IsCA = true
	template.MaxPathLenZero = true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	return generate(template, nil)
}

// Node returns the template of a node's certificate.
func Node(id string, hosts []string, days int) *x509.Certificate {
	template := newTemplate(id, days)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	// A node is a server to clients and nodes, and a client to other nodes.
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	template.URIs = []*url.URL{cluster.NodeURI(id)}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return template
}

// Client returns the template of a client's certificate.
func Client(name string, days int) *x509.Certificate {
	template := newTemplate(name, days)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return template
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

// Sign issues NAME.crt and NAME.key from the CA in dir. The certificate does not outlive the CA.
func Sign(dir, name string, template *x509.Certificate) (Issued, error) {
	pair, err := NewPair(dir, template)
	if err != nil {
		return Issued{}, err
	}
	return pair.save(dir, name)
}

// Pair is a certificate and its TLS key, in PEM.
type Pair struct {
	Certificate, Key []byte
	NotAfter         time.Time
}

// NewPair is Sign without writing files.
func NewPair(caDir string, template *x509.Certificate) (Pair, error) {
	var ca issuer
	block, err := readPEM(filepath.Join(caDir, "ca.crt"))
	if err == nil {
		ca.cert, err = x509.ParseCertificate(block)
	}
	if err == nil {
		block, err = readPEM(filepath.Join(caDir, "ca.key"))
	}
	if err == nil {
		ca.key, err = x509.ParsePKCS8PrivateKey(block)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return Pair{}, hint.With(err, "create a CA with highwater cert init")
	}
	if err != nil {
		return Pair{}, err
	}
	if template.NotAfter.After(ca.cert.NotAfter) {
		template.NotAfter = ca.cert.NotAfter
	}
	return generate(template, &ca)
}

// Issued names the files of a new certificate. It is the JSON output of the cert commands.
type Issued struct {
	Certificate string    `json:"certificate"`
	Key         string    `json:"key"`
	NotAfter    time.Time `json:"not_after"`
}

// generate returns a new TLS key and its certificate, which is self-signed if by is nil.
func generate(template *x509.Certificate, by *issuer) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	if by == nil {
		by = &issuer{template, key}
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, by.cert, key.Public(), by.key)
	if err != nil {
		return Pair{}, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, err
	}
	return Pair{
		Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		Key:         pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}),
		NotAfter:    template.NotAfter.UTC().Truncate(time.Second),
	}, nil
}

func (p Pair) save(dir, name string) (Issued, error) {
	made := Issued{filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key"), p.NotAfter}
	if err := writePEM(made.Key, p.Key, 0o600); err != nil {
		return Issued{}, err
	}
	if err := writePEM(made.Certificate, p.Certificate, 0o644); err != nil {
		os.Remove(made.Key) // a key without its certificate is useless, and would block a retry
		return Issued{}, err
	}
	return made, nil
}

// Read returns the certificates in a file, of which there is at least one.
func Read(path string) ([]*x509.Certificate, error) {
	data, err := textfile.ReadPEM(path)
	if err != nil {
		return nil, err
	}
	return Parse(path, data)
}

// Parse is Read for a file's content. Errors begin with path.
func Parse(path string, data []byte) (all []*x509.Certificate, _ error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, cert)
	}
	if all == nil {
		return nil, fmt.Errorf("%s: must contain a certificate in PEM", path)
	}
	return all, nil
}

// Encode returns certificates in PEM.
func Encode(all ...*x509.Certificate) (text []byte) {
	for _, cert := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return text
}

// Hosts returns the names and IP addresses in a certificate.
func Hosts(cert *x509.Certificate) []string {
	hosts := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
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

// writePEM creates a file. It never overwrites a file, because replacing a CA's key would invalidate all its
// certificates.
func writePEM(path string, data []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
