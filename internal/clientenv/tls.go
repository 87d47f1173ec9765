package clientenv

import (
	"crypto/tls"
	"os"
	"sync"

	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// TLSFiles names the PEM files of a certificate, its TLS key and a CA. Each may be empty, or be replaced while in use.
type TLSFiles struct {
	Cert, Key, CA string
	// Flags are the names by which errors refer to the three files.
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

// Follow returns a function for client.Config.GetTLS, which loads the files again whenever they have changed. While the
// files are invalid, the function returns the last good configuration, which at first is current.
func (f TLSFiles) Follow(current *tls.Config) func() *tls.Config {
	var mu sync.Mutex
	var loaded [3]string
	return func() *tls.Config {
		mu.Lock()
		defer mu.Unlock()
		if contents, ok := f.contents(); ok && contents != loaded {
			if config, err := f.Load(); err == nil {
				current, loaded = config, contents
			}
		}
		return current
	}
}

// contents reads the files. It fails for a file that is not regular, because a pipe can be read only once, and opening
// it again may block.
func (f TLSFiles) contents() (all [3]string, ok bool) {
	for i, path := range []string{f.CA, f.Cert, f.Key} {
		if path == "" {
			continue
		}
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			return all, false
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return all, false
		}
		all[i] = string(text)
	}
	return all, true
}
