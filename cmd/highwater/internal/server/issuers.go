package server

import (
	"cmp"

	"github.com/highwater/highwater/cmd/highwater/internal/oidc"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

// serviceAccountDir is where Kubernetes mounts a pod's credentials for the API server.
const serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"

// issuerFetcher returns the client with which the node contacts the workload identity issuers that the auth file names.
// It fails if the flags that configure that client are invalid.
func (s *Config) issuerFetcher() (*oidc.Fetcher, error) {
	switch {
	case s.AuthFile == "" && s.IssuerCA != "":
		return nil, lease.BadRequest("--issuer-ca", "needs --auth-file")
	case s.AuthFile == "" && s.KubernetesAPI != "":
		return nil, lease.BadRequest("--kubernetes-api", "needs --auth-file")
	case s.KubernetesAPI == "" && s.KubernetesTokenFile != "":
		return nil, lease.BadRequest("--kubernetes-token-file", "needs --kubernetes-api")
	case s.KubernetesAPI == "" && s.KubernetesCA != "":
		return nil, lease.BadRequest("--kubernetes-ca", "needs --kubernetes-api")
	}
	fetcher := &oidc.Fetcher{CAFile: s.IssuerCA}
	if _, err := fetcher.Roots(); err != nil {
		return nil, lease.BadRequest("--issuer-ca", "must be a file of certificates: %v", err)
	}
	if s.KubernetesAPI == "" {
		return fetcher, nil
	}
	err := auth.CheckURL("--kubernetes-api", s.KubernetesAPI)
	if err != nil {
		return nil, err
	}
	token := cmp.Or(s.KubernetesTokenFile, serviceAccountDir+"token")
	ca := cmp.Or(s.KubernetesCA, serviceAccountDir+"ca.crt")
	if fetcher.Kubernetes, err = oidc.NewKubernetes(s.KubernetesAPI, token, ca); err != nil {
		return nil, hint.With(lease.BadRequest("--kubernetes-token-file", "must hold a service-account token: %v", err),
			"set automountServiceAccountToken for the pod, or mount a projected token without an audience")
	}
	if _, err := textfile.CertPool(ca); err != nil {
		return nil, lease.BadRequest("--kubernetes-ca", "must be a file of certificates: %v", err)
	}
	return fetcher, nil
}
