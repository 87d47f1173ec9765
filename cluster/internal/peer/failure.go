package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"strings"
	"syscall"
	"time"
)

// The causes of a Failure. They are part of the HTTP API.
const (
	CauseRefused              = "refused"
	CauseTimeout              = "timeout"
	CauseDNS                  = "dns"
	CauseClosed               = "closed"
	CauseCertificateExpired   = "certificate-expired" // also for a certificate that is not valid yet
	CauseCertificateUntrusted = "certificate-untrusted"
	CauseCertificateName      = "certificate-name"
	CauseOther                = "other"
)

// Failure explains why a peer is unreachable. The zero value means that no failure is known.
type Failure struct {
	Cause string
	// Detail describes the failure in a short clause, which calls the peer "it". The clause refers to this node by its
	// ID, not as "this node", because users also read it in the output of other nodes.
	Detail string
	// Outdated means that the peer responds, but is too old to take part. Version is then the release that the peer
	// reports.
	Outdated bool
	Version  string
}

// attempt is the outcome of the last status query to an address.
type attempt struct {
	Failure
	at, logged time.Time
}

// failureLogInterval separates log lines about an address that keeps failing for the same cause.
const failureLogInterval = time.Minute

// LastFailure returns why the last status query to addr failed, if it did.
func (n *Network) LastFailure(addr string) Failure {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.attempts[addr].Failure
}

// recordAttempt keeps the outcome of a status query, and logs changes.
func (n *Network) recordAttempt(addr string, err error) {
	if errors.Is(err, context.Canceled) || errors.Is(err, net.ErrClosed) {
		return // the error says nothing about the peer
	}
	now, failure := time.Now(), n.diagnose(err)
	n.mu.Lock()
	last := n.attempts[addr]
	changed := failure.Cause != last.Cause || failure.Outdated != last.Outdated
	report := changed || failure.Cause != "" && now.Sub(last.logged) >= failureLogInterval
	if report {
		last.logged = now
		maps.DeleteFunc(n.attempts, func(_ string, a attempt) bool { return now.Sub(a.at) > time.Hour })
	}
	n.attempts[addr] = attempt{failure, now, last.logged}
	n.mu.Unlock()
	switch {
	case report && failure.Cause == "":
		n.cfg.Logger.Info("a node is reachable again", "address", addr)
	case report && failure.Outdated:
		n.cfg.Logger.Error("refusing to work with a node that is too old", "address", addr, "reason", failure.Detail)
	case report:
		n.cfg.Logger.Warn("cannot reach a node", "address", addr, "cause", failure.Cause, "reason", failure.Detail)
	}
}

// diagnose explains an error from either end of a connection. It returns the zero Failure if the peer responded as a
// node, even with a refusal, unless the refusal is about a certificate or the peer's release.
func (n *Network) diagnose(err error) Failure {
	if err == nil {
		return Failure{}
	}
	if failure := n.diagnoseCertificates(err); failure.Cause != "" {
		return failure
	}
	if old, ok := errors.AsType[outdatedError](err); ok {
		return Failure{Cause: CauseOther, Detail: old.Error(), Outdated: true, Version: old.version}
	}
	if _, ok := errors.AsType[refusal](err); ok {
		return Failure{}
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return Failure{Cause: CauseDNS, Detail: fmt.Sprintf("DNS lookup of %s failed: %s", dns.Name, dns.Err)}
	}
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		return Failure{Cause: CauseTimeout, Detail: "timed out"}
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return Failure{Cause: CauseRefused, Detail: "connection refused"}
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return Failure{Cause: CauseClosed, Detail: "it closed the connection; it may be stopping, or only one side uses cluster TLS"}
	}
	return Failure{Cause: CauseOther, Detail: err.Error()}
}

// diagnoseCertificates finds out which side's certificate was rejected, and why.
func (n *Network) diagnoseCertificates(err error) Failure {
	self := n.cfg.Identity().NodeID
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		subject := "its certificate"
		if invalid.Cert.IsCA {
			subject = "the CA of its certificate"
		}
		return Failure{Cause: CauseCertificateExpired, Detail: subject + " " + outOfDate(invalid.Cert)}
	}
	if host, ok := errors.AsType[x509.HostnameError](err); ok {
		return Failure{Cause: CauseCertificateName, Detail: "its certificate is for another name: " + host.Error()}
	}
	if name, ok := errors.AsType[nameError](err); ok {
		return Failure{Cause: CauseCertificateName, Detail: "its certificate is for another name: " + name.Error()}
	}
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return Failure{Cause: CauseCertificateUntrusted, Detail: fmt.Sprintf("%s does not trust its certificate: %v", self, untrusted.Err)}
	}
	if r, ok := errors.AsType[refusal](err); ok && strings.HasPrefix(r.reason, nameErrorPrefix) {
		return Failure{Cause: CauseCertificateName, Detail: fmt.Sprintf("it rejects the certificate of %s: %s", self, r.reason)}
	}
	// crypto/tls exposes a peer's alert only as text.
	alert, ok := errors.AsType[*net.OpError](err)
	if !ok || alert.Op != "remote error" || !strings.Contains(alert.Err.Error(), "certificate") {
		return Failure{}
	}
	rejects := "it rejects the certificate of " + self
	if own := n.OwnExpiry(); own != "" {
		return Failure{Cause: CauseCertificateExpired, Detail: rejects + ", which " + own}
	}
	if strings.Contains(alert.Err.Error(), "expired") {
		return Failure{Cause: CauseCertificateExpired, Detail: rejects + " as expired; check the CA and both clocks"}
	}
	return Failure{Cause: CauseCertificateUntrusted, Detail: fmt.Sprintf("%s (%v); its log has the reason", rejects, alert.Err)}
}

// OwnExpiry returns a phrase such as "expired at TIME" if this node's certificate is out of date, or else "".
func (n *Network) OwnExpiry() string {
	if n.cfg.TLS == nil {
		return ""
	}
	for _, pair := range n.cfg.TLS.Client().Certificates {
		if c, now := pair.Leaf, time.Now(); c != nil && (now.After(c.NotAfter) || now.Before(c.NotBefore)) {
			return outOfDate(c)
		}
	}
	return ""
}

func outOfDate(c *x509.Certificate) string {
	if time.Now().Before(c.NotBefore) {
		return "is not valid until " + c.NotBefore.UTC().Format(time.RFC3339)
	}
	return "expired at " + c.NotAfter.UTC().Format(time.RFC3339)
}
