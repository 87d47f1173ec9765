// Package tlserror classifies the errors of TLS connections.
package tlserror

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
)

// RejectedCertificate returns the error in err's chain with which either side rejected a certificate, or nil.
func RejectedCertificate(err error) error {
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return untrusted
	}
	// Package tls does not export the type of a peer's alert, so only the alert's text identifies it.
	alert, ok := errors.AsType[*net.OpError](err)
	if ok && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate") {
		return alert
	}
	return nil
}

// IsExpiry reports whether a peer's alert says that our certificate has expired.
func IsExpiry(alert *net.OpError) bool {
	const certificateExpired = tls.AlertError(45) // RFC 8446, section 6
	return alert.Err.Error() == certificateExpired.Error()
}

// RespondToPlainHTTP reports whether a server's handshake failed because the client sent plain HTTP. If so, it sends a
// response in the clear, and closes the connection, so that a further read does not respond again.
func RespondToPlainHTTP(err error, response func() []byte) bool {
	plain, ok := errors.AsType[tls.RecordHeaderError](err)
	if !ok || plain.Conn == nil || plain.RecordHeader[0] < 'A' || plain.RecordHeader[0] > 'Z' {
		return false
	}
	_, _ = plain.Conn.Write(response()) // fails only if the connection is closed
	_ = plain.Conn.Close()
	return true
}
