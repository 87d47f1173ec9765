package oidc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
)

// kubernetesKeysPath is where every API server publishes the keys of its service-account tokens.
const kubernetesKeysPath = "/openid/v1/jwks"

// Kubernetes fetches the keys of a cluster's issuer from its API server, with the node's own service-account token.
//
// It uses neither the issuer's URL nor its jwks_uri. They often name other hosts, which may be unreachable or have
// another CA, and which must not receive the token.
type Kubernetes struct {
	api, tokenFile, caFile string

	mu            sync.Mutex
	token, issuer string // the service-account token and its issuer, from the last successful read of tokenFile
}

// NewKubernetes returns a Kubernetes for the API server at the URL api. It reads the node's service-account token from
// tokenFile, and takes that token's issuer to be the issuer whose keys the API server publishes.
func NewKubernetes(api, tokenFile, caFile string) (*Kubernetes, error) {
	k := &Kubernetes{api: strings.TrimSuffix(api, "/"), tokenFile: tokenFile, caFile: caFile}
	return k, k.readToken()
}

// Issuer returns the issuer of the node's token.
func (k *Kubernetes) Issuer() string {
	_, issuer := k.credential()
	return issuer
}

// credential returns the node's token and its issuer. While the file is unreadable, it returns the previous values.
func (k *Kubernetes) credential() (token, issuer string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	// If the file is unreadable, keep using the previous token. Once that expires, the API server refuses it, and the
	// fetch reports that error.
	_ = k.readToken()
	return k.token, k.issuer
}

func (k *Kubernetes) readToken() error {
	text, err := textfile.Read(k.tokenFile)
	if err != nil {
		return err
	}
	token := textfile.CleanSetting(string(text))
	_, claims, err := parseToken(token)
	if err != nil || auth.CheckURL("iss", claims.Issuer) != nil {
		return fmt.Errorf("%s: not a token with an expiry and an issuer URL", k.tokenFile)
	}
	k.token, k.issuer = token, claims.Issuer
	return nil
}

func (k *Kubernetes) fetch(ctx context.Context, issuer, token string) (keys *keySet, err error) {
	roots, err := textfile.CertPool(k.caFile)
	if err != nil {
		return nil, err
	}
	s := newSession(roots, token)
	defer s.client.CloseIdleConnections()
	if _, err = s.discover(ctx, k.api, issuer); err == nil {
		keys, err = s.keys(ctx, issuer, k.api+kubernetesKeysPath)
	}
	if errors.Is(err, errDenied) {
		err = hint.With(err, "%s must be a current token for the API server, "+
			"of an account with the ClusterRole system:service-account-issuer-discovery", k.tokenFile)
	}
	return keys, err
}
