package main

import (
	"crypto/tls"

	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// tlsFiles names the PEM files of a certificate, its TLS key and a CA. Each may be empty, or be replaced while in use.
type tlsFiles struct {
	Cert, Key, CA string
	// flags are the names of the three files in errors.
	flags [3]string
}

// load reads the files into a configuration that works for both a server and a client.
func (f tlsFiles) load() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if (f.Cert == "") != (f.Key == "") {
		missing := f.flags[0]
		if f.Cert != "" {
			missing = f.flags[1]
		}
		return nil, lease.BadRequest(missing, "is missing; %s and %s must be given together", f.flags[0], f.flags[1])
	}
	if f.Cert != "" {
		pair, err := textfile.KeyPair(f.Cert, f.Key)
		if err != nil {
			return nil, lease.BadRequest(f.flags[0], "must be a certificate that matches %s: %v", f.flags[1], err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if f.CA != "" {
		pool, err := textfile.CertPool(f.CA)
		if err != nil {
			return nil, lease.BadRequest(f.flags[2], "must be a file of certificates: %v", err)
		}
		config.RootCAs, config.ClientCAs = pool, pool
		config.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return config, nil
}
