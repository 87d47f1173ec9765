package setting

import (
	"crypto/tls"

	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// TLSFiles names the PEM files of a certificate, its TLS key and a CA. Each may be empty, or be replaced while in use.
type TLSFiles struct {
	Cert, Key, CA string
	// Flags are the names of the three files in errors.
	Flags [3]string
}

// Load reads the files into a configuration that works for both a server and a client.
func (f TLSFiles) Load() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if (f.Cert == "") != (f.Key == "") {
		missing := f.Flags[0]
		if f.Cert != "" {
			missing = f.Flags[1]
		}
		return nil, lease.BadRequest(missing, "is missing; %s and %s must be given together", f.Flags[0], f.Flags[1])
	}
	if f.Cert != "" {
		pair, err := textfile.KeyPair(f.Cert, f.Key)
		if err != nil {
			return nil, lease.BadRequest(f.Flags[0], "must be a certificate that matches %s: %v", f.Flags[1], err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if f.CA != "" {
		pool, err := textfile.CertPool(f.CA)
		if err != nil {
			return nil, lease.BadRequest(f.Flags[2], "must be a file of certificates: %v", err)
		}
		config.RootCAs, config.ClientCAs = pool, pool
		config.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return config, nil
}
