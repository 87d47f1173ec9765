package textfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
)

// ReadPEM is [Read] for PEM files. It also removes indentation and separates blocks that were concatenated
// without a newline: encoding/pem silently skips such blocks.
func ReadPEM(path string) ([]byte, error) {
	text, err := Read(path)
	return normalizePEM(text), err
}

func normalizePEM(text []byte) (out []byte) {
	for line := range bytes.Lines(bytes.ReplaceAll(text, []byte("\ufeff"), nil)) {
		out = append(append(out, bytes.TrimSpace(line)...), '\n')
	}
	return bytes.ReplaceAll(out, []byte("----------BEGIN"), []byte("-----\n-----BEGIN"))
}

// CertPool reads a bundle of CA certificates. A malformed PEM block is an error. As in crypto/x509, a
// well-formed block that Go cannot use is skipped: system bundles contain some.
func CertPool(path string) (*x509.CertPool, error) {
	text, err := Read(path)
	if err != nil {
		return nil, err
	}
	const begin = "-----BEGIN CERTIFICATE-----"
	parts := bytes.Split(text, []byte(begin))
	pool, found, offset := x509.NewCertPool(), false, len(parts[0])
	for _, part := range parts[1:] {
		before := text[:offset]
		offset += len(begin) + len(part)
		prefix := bytes.Trim(before[bytes.LastIndexByte(before, '\n')+1:], " \t\ufeff")
		if len(prefix) > 0 && !bytes.HasPrefix(prefix, []byte("-----END")) {
			continue // text precedes BEGIN on its line, so the certificate is commented out
		}
		encoded := normalizePEM(text[len(before):offset])
		if block, _ := pem.Decode(encoded); block == nil {
			return nil, fmt.Errorf("%s: line %d: malformed PEM certificate", path, lineAfter(before))
		}
		found = pool.AppendCertsFromPEM(encoded) || found
	}
	if !found {
		return nil, fmt.Errorf("%s: no PEM certificate found", path)
	}
	return pool, nil
}

// KeyPair reads a certificate and its TLS key.
func KeyPair(certPath, keyPath string) (tls.Certificate, error) {
	cert, err := ReadPEM(certPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair, fmt.Errorf("%s and %s: %w", certPath, keyPath, err)
	}
	return pair, nil
}
