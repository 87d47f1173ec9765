package peer

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
)

// TLS is mutual authentication between nodes. A nil *TLS means plain TCP.
type TLS struct {
	Server *tls.Config
	Client func() *tls.Config
}

// NodeURI returns the subject alternative name that identifies a node.
func NodeURI(id string) *url.URL { return &url.URL{Scheme: "urn", Opaque: "highwater:node:" + id} }

// server wraps an accepted connection. The TLS handshake happens at the first read.
func (t *TLS) server(raw net.Conn) net.Conn {
	if t == nil {
		return raw
	}
	return tls.Server(raw, t.Server)
}

// client wraps a dialed connection and verifies the certificate for the host in addr.
func (t *TLS) client(ctx context.Context, raw net.Conn, addr string) (net.Conn, error) {
	if t == nil {
		return raw, nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	config := t.Client().Clone()
	config.ServerName = host
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS: %w", err)
	}
	return conn, nil
}

// nameError means that a trusted certificate is not that of the expected node.
type nameError string

// nameErrorPrefix starts every nameError. It identifies such an error in a peer's refusal, which has only text.
const nameErrorPrefix = "the certificate "

func (e nameError) Error() string { return nameErrorPrefix + string(e) }

// verify checks that the peer's certificate names the node in id.
func (t *TLS) verify(conn net.Conn, id raft.ServerID) error {
	if t == nil {
		return nil
	}
	name := member.NodeID(id)
	secured, ok := conn.(*tls.Conn)
	if !ok {
		return errors.New("the connection has no TLS")
	}
	certificates := secured.ConnectionState().PeerCertificates
	if len(certificates) == 0 {
		return errors.New("no certificate was presented")
	}
	return checkName(certificates[0], name)
}

// CheckOwnCertificate returns why a peer with the same CAs would reject the certificate in config for the node at addr.
// It does not check the period of validity.
func CheckOwnCertificate(config *tls.Config, nodeID, addr string) error {
	pair := config.Certificates[0]
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	options := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			options.Intermediates.AddCert(c)
		}
	}
	// If the certificate is not valid yet, verify it as of the start of its validity. Verify would otherwise stop at
	// that error, and check nothing else.
	if now := time.Now(); now.Before(pair.Leaf.NotBefore) {
		options.CurrentTime = pair.Leaf.NotBefore
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		options.KeyUsages = []x509.ExtKeyUsage{usage}
		_, err := pair.Leaf.Verify(options)
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); err != nil &&
			(!ok || invalid.Reason != x509.Expired) {
			return err
		}
	}
	return cmp.Or(checkName(pair.Leaf, nodeID), pair.Leaf.VerifyHostname(host))
}

func checkName(leaf *x509.Certificate, name string) error {
	var names []string
	for _, uri := range leaf.URIs {
		if id, ok := strings.CutPrefix(uri.String(), NodeURI("").String()); ok {
			names = append(names, id)
		}
	}
	if len(names) == 0 {
		return nameError(fmt.Sprintf("of %q is not a node's: it has no URI %s",
			leaf.Subject.CommonName, NodeURI("ID")))
	}
	if !slices.ContainsFunc(names, func(pattern string) bool { return matchNode(pattern, name) }) {
		return nameError(fmt.Sprintf("is for node %s, not for %q", strings.Join(names, ", "), name))
	}
	return nil
}

// matchNode reports whether a certificate's node ID covers id. A final '*' stands for any number, because the pods
// of a StatefulSet share one Secret.
func matchNode(pattern, id string) bool {
	prefix, wildcard := strings.CutSuffix(pattern, "*")
	if !wildcard {
		return pattern == id
	}
	number, ok := strings.CutPrefix(id, prefix)
	return ok && number != "" && strings.Trim(number, "0123456789") == ""
}
