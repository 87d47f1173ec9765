package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
)

const (
	// reloadAfter is how often certificates and the audit log are checked for replacement.
	reloadAfter = time.Second
	// expiryReminder is how often the log repeats that a certificate has expired or soon will.
	expiryReminder = time.Hour
)

// tlsSource keeps the TLS configuration of one port up to date with its files. Handshakes never wait for the disk.
type tlsSource struct {
	port   string // "api", "cluster" or "proxy"
	files  setting.TLSFiles
	logger hclog.Logger
	loaded atomic.Pointer[loadedTLS]
	// check, if set, returns why peers would reject a version of the files.
	check func(*tls.Config) error

	// Only the goroutine that calls reload and remind uses the following fields.
	stamps   [3]os.FileInfo // each file's metadata at the last reload; nil for a missing file
	retryAt  time.Time      // when to reconsider a new certificate that was not valid yet, or that peers would reject
	failure  string         // why the files could not be loaded at the last reload
	remindAt time.Time
}

// loadedTLS is the TLS configuration that was loaded from one version of a port's certificate, key and CA files.
type loadedTLS struct {
	*tls.Config
	leaf     *x509.Certificate
	expiring *x509.Certificate // the leaf, or one of its CAs if that expires earlier
}

func newTLSSource(port string, files setting.TLSFiles, logger hclog.Logger) (*tlsSource, error) {
	s := &tlsSource{port: port, files: files, logger: logger.With("port", port, "certificate", files.Cert)}
	s.stamps = stampsOf(files)
	loaded, err := s.load()
	s.loaded.Store(loaded)
	return s, err
}

func (s *tlsSource) load() (*loadedTLS, error) {
	config, err := s.files.Load()
	if err != nil {
		return nil, err
	}
	pair := config.Certificates[0]
	roots := config.RootCAs
	// Except on the cluster port, the CA file verifies clients, and need not have signed this certificate. So take the
	// certificate's CA from its own chain, to find out when that CA expires.
	if s.port != "cluster" {
		roots = issuerOf(pair)
	}
	return &loadedTLS{config, pair.Leaf, firstToExpire(pair, roots)}, nil
}

// issuerOf returns a pool with the certificate that follows the leaf, if any. Every client needs that certificate,
// whereas later certificates may be cross-signatures that only some clients use.
func issuerOf(pair tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	if len(pair.Certificate) > 1 {
		if issuer, err := x509.ParseCertificate(pair.Certificate[1]); err == nil {
			pool.AddCert(issuer)
		}
	}
	return pool
}

// firstToExpire returns the certificate whose expiry ends the validity of pair: the leaf, or a CA that expires earlier.
// If several chains lead to roots, it considers the chain that stays valid longest.
func firstToExpire(pair tls.Certificate, roots *x509.CertPool) *x509.Certificate {
	options := x509.VerifyOptions{
		Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			options.Intermediates.AddCert(c)
		}
	}
	chains, err := pair.Leaf.Verify(options)
	if err != nil {
		options.CurrentTime = pair.Leaf.NotBefore // verify as of the leaf's start, to find a chain whose CA has since expired
		if chains, err = pair.Leaf.Verify(options); err != nil {
			return pair.Leaf
		}
	}
	var limits []*x509.Certificate
	for _, chain := range chains {
		limits = append(limits, slices.MinFunc(chain, compareExpiry))
	}
	return slices.MaxFunc(limits, compareExpiry)
}

func compareExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

func (l *loadedTLS) validAt(t time.Time) bool {
	return !t.Before(l.leaf.NotBefore) && !t.After(l.expiring.NotAfter)
}

// validity returns log fields for the period in which the files work.
func (l *loadedTLS) validity() []any {
	return []any{
		"subject", l.expiring.Subject.String(),
		"valid_from", l.leaf.NotBefore.UTC().Format(time.RFC3339),
		"valid_until", l.expiring.NotAfter.UTC().Format(time.RFC3339),
	}
}

func stampsOf(f setting.TLSFiles) (stamps [3]os.FileInfo) {
	for i, path := range []string{f.Cert, f.Key, f.CA} {
		stamps[i], _ = os.Stat(path)
	}
	return stamps
}

// unchanged reports whether a and b describe the same version of a file. It also notices a replacement with the same
// size and time.
func unchanged(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// watch reloads the files and warns of their expiry until ctx ends.
func (s *tlsSource) watch(ctx context.Context) {
	for {
		s.reload(time.Now())
		s.remind(time.Now())
		select {
		case <-time.After(reloadAfter):
		case <-ctx.Done():
			return
		}
	}
}

// reload starts using the TLS files if they have changed. It keeps the previous version in these cases:
//
//   - The new files cannot be loaded, as when the certificate has been replaced but its key has not.
//   - The new certificate is not valid now, or other nodes would reject it, and the previous certificate still works.
//
// Files that could not be loaded are read again at every call, because a repair such as chown does not change their
// size or modification time.
func (s *tlsSource) reload(now time.Time) {
	stamps := stampsOf(s.files)
	same, failure := slices.EqualFunc(stamps[:], s.stamps[:], unchanged), s.failure
	if same && failure == "" && (s.retryAt.IsZero() || now.Before(s.retryAt)) {
		return
	}
	s.stamps, s.retryAt, s.failure = stamps, time.Time{}, ""
	loaded, err := s.load()
	if err != nil {
		if s.failure = err.Error(); !same || s.failure != failure {
			s.logger.Error("certificate reload failed; keeping the previous certificates", "error", err)
		}
		return
	}
	switch rejection := s.newRejection(loaded, now); {
	case !loaded.validAt(now) && s.loaded.Load().validAt(now):
		s.logger.Error("the new certificate has expired or is not valid yet; keeping the previous certificates",
			loaded.validity()...)
		if now.Before(loaded.leaf.NotBefore) {
			s.retryAt = loaded.leaf.NotBefore
		}
	case rejection != nil:
		s.logger.Error("other nodes would reject the new certificate; keeping the previous certificates", "error", rejection)
		s.retryAt = s.loaded.Load().expiring.NotAfter // try again when the current certificate expires
	default:
		s.loaded.Store(loaded)
		s.remindAt = now
		// Log success only for a valid certificate. For an invalid certificate, the method remind logs an error.
		if loaded.validAt(now) {
			s.logger.Info("reloaded the certificates", loaded.validity()...)
		}
	}
}

// newRejection returns why other nodes would reject the certificate in next. It returns nil if the current certificate
// is invalid or would be rejected too, because nothing is then gained by keeping it.
func (s *tlsSource) newRejection(next *loadedTLS, now time.Time) error {
	current := s.loaded.Load()
	if s.check == nil || !current.validAt(now) || s.check(current.Config) != nil {
		return nil
	}
	return s.check(next.Config)
}

// checkFiles returns why the TLS files on disk would not work, whether or not the node is using them yet.
func (s *tlsSource) checkFiles() error {
	loaded, err := s.load()
	switch {
	case err != nil:
		return err
	case !loaded.validAt(time.Now()):
		return errors.New("has expired or is not valid yet")
	case s.check != nil:
		return s.check(loaded.Config)
	}
	return nil
}

// remind logs a certificate that is invalid or about to expire.
func (s *tlsSource) remind(now time.Time) {
	if now.Before(s.remindAt) {
		return
	}
	s.remindAt = now.Add(expiryReminder)
	switch l := s.loaded.Load(); {
	case now.After(l.expiring.NotAfter):
		s.logger.Error("the certificate has expired; new connections fail until it is replaced", l.validity()...)
	case now.Before(l.leaf.NotBefore):
		s.logger.Error("the certificate is not valid yet; check the clock", l.validity()...)
	case l.expiring.NotAfter.Sub(now) < cluster.ExpiryWarning:
		s.logger.Warn("the certificate expires soon", l.validity()...)
		if l.expiring.NotAfter.Before(s.remindAt) {
			s.remindAt = l.expiring.NotAfter
		}
	}
}

// current returns the configuration for a new connection.
func (s *tlsSource) current() *tls.Config { return s.loaded.Load().Config }

// server returns a listener's configuration, which gives each new connection the most recently loaded certificates.
func (s *tlsSource) server() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.current(), nil },
	}
}

// ProxyTLS returns the configuration for the listener of highwater fence proxy. It reloads the files whenever they
// change, until stop is called. expiry returns when the current certificate expires.
func ProxyTLS(
	files setting.TLSFiles, logger hclog.Logger,
) (config *tls.Config, expiry func() time.Time, stop func(), err error) {
	source, err := newTLSSource("proxy", files, logger)
	if err != nil {
		return nil, nil, nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() { source.watch(ctx) })
	expiry = func() time.Time { return source.loaded.Load().expiring.NotAfter }
	return source.server(), expiry, func() { cancel(); watcher.Wait() }, nil
}

// tlsSources holds a tlsSource for each of a node's ports that uses TLS.
type tlsSources []*tlsSource

// firstExpiry returns which of the node's certificates expires first, such as "API certificate" or "cluster CA", and
// when. It implements [cluster.Config.Expiry].
func (sources tlsSources) firstExpiry() (certificate string, at time.Time) {
	for _, s := range sources {
		l := s.loaded.Load()
		if !at.IsZero() && !l.expiring.NotAfter.Before(at) {
			continue
		}
		certificate, at = "cluster", l.expiring.NotAfter
		if s.port == "api" {
			certificate = "API"
		}
		if l.expiring.Equal(l.leaf) {
			certificate += " certificate"
		} else {
			certificate += " CA"
		}
	}
	return certificate, at
}
