package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

const (
	discoveryPath = "/.well-known/openid-configuration"
	// fetchTimeout covers both the discovery document and the keys.
	fetchTimeout = 10 * time.Second
	// maxDocument limits the size of the discovery document and of the key set, in bytes.
	maxDocument  = 1 << 20
	maxRedirects = 3
)

// Fetcher obtains the signing keys of issuers. It reads its files for each fetch, because they are rotated.
type Fetcher struct {
	// CAFile, if set, holds CAs that are trusted in addition to the system's.
	CAFile string
	// Kubernetes, if set, fetches the keys of the Kubernetes cluster's own issuer.
	Kubernetes *Kubernetes
}

// Roots returns the CAs that verify issuers, or nil for the system's.
func (f *Fetcher) Roots() (*x509.CertPool, error) {
	if f.CAFile == "" {
		return nil, nil
	}
	private, err := textfile.CertPool(f.CAFile)
	if err != nil {
		return nil, err
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		return private, nil
	}
	text, err := textfile.ReadPEM(f.CAFile)
	roots.AppendCertsFromPEM(text)
	return roots, err
}

func (f *Fetcher) fetch(ctx context.Context, issuer string) (*keySet, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	if f.Kubernetes != nil {
		if token, own := f.Kubernetes.credential(); own == issuer {
			return f.Kubernetes.fetch(ctx, issuer, token)
		}
	}
	roots, err := f.Roots()
	if err != nil {
		return nil, err
	}
	s := newSession(roots, "")
	defer s.client.CloseIdleConnections()
	keysURL, err := s.discover(ctx, issuer, issuer)
	if err != nil {
		_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
		if untrusted || errors.Is(err, errDenied) {
			err = hint.With(err, "for a private CA, set --issuer-ca; for a Kubernetes cluster, --kubernetes-api")
		}
		return nil, err
	}
	if err := checkKeysURL(issuer, keysURL); err != nil {
		return nil, err
	}
	return s.keys(ctx, issuer, keysURL)
}

// checkKeysURL validates the URL of an issuer's signing keys. The URL may have another host than the issuer, as it
// often does, but may be on loopback only if the issuer is.
func checkKeysURL(issuer, keysURL string) error {
	from, err := url.Parse(issuer)
	if err != nil {
		return err
	}
	to, err := url.Parse(keysURL)
	switch {
	case err != nil:
	case auth.IsLoopback(to):
		if auth.IsLoopback(from) && (to.Scheme == "https" || to.Scheme == from.Scheme) {
			return nil
		}
	case to.Scheme == "https":
		return nil
	}
	return fmt.Errorf("jwks_uri must use https, and be on loopback only if the issuer is, not %.200q", keysURL)
}

// session is the HTTP client for one fetch of an issuer's discovery document and signing keys.
type session struct {
	client *http.Client
	bearer string // sent with every request, if set
}

func newSession(roots *x509.CertPool, bearer string) session {
	return session{bearer: bearer, client: &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots}},
		CheckRedirect: func(r *http.Request, via []*http.Request) error {
			first := via[0].URL
			if len(via) > maxRedirects || r.URL.Scheme != first.Scheme || r.URL.Host != first.Host {
				return errors.New("redirected to another server, or too often")
			}
			return nil
		},
	}}
}

// discover checks that the server at base speaks for issuer, and returns the URL of its keys.
func (s session) discover(ctx context.Context, base, issuer string) (keysURL string, err error) {
	target := strings.TrimSuffix(base, "/") + discoveryPath
	body, err := s.get(ctx, target)
	if err != nil {
		return "", err
	}
	var document struct {
		Issuer  string `json:"issuer"`
		KeysURL string `json:"jwks_uri"`
	}
	if err := json.Unmarshal(body, &document); err != nil {
		return "", fmt.Errorf("%s: not an OpenID discovery document", target)
	}
	if document.Issuer != issuer {
		return "", fmt.Errorf("%s: describes the issuer %.200q, not %q", target, document.Issuer, issuer)
	}
	return document.KeysURL, nil
}

func (s session) keys(ctx context.Context, issuer, target string) (*keySet, error) {
	body, err := s.get(ctx, target)
	if err != nil {
		return nil, err
	}
	keys, err := parseKeySet(issuer, body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", target, err)
	}
	return keys, nil
}

var errDenied = errors.New("access denied")

// get returns the body at a URL. It leaves the response's text out of its errors, because a server may echo the bearer
// token.
func (s session) get(ctx context.Context, target string) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Cache-Control", "no-cache") // a proxy's copy may lack a new key
	if s.bearer != "" {
		r.Header.Set("Authorization", "Bearer "+s.bearer)
	}
	resp, err := s.client.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusUnauthorized, http.StatusForbidden:
		return nil, fmt.Errorf("%s: HTTP %d: %w", target, resp.StatusCode, errDenied)
	default:
		return nil, fmt.Errorf("%s: HTTP %d", target, resp.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument+1))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", target, err)
	}
	if len(body) > maxDocument {
		return nil, fmt.Errorf("%s: larger than %d bytes", target, maxDocument)
	}
	if body, err = textfile.Decode(body); err != nil { // a static file may have a byte order mark
		return nil, fmt.Errorf("%s: %w", target, err)
	}
	return body, nil
}
