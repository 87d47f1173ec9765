//go:build kubernetes

package controlplane

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestServiceAccountsAreLimitedByRBACOnEveryServer(t *testing.T) {
	p := Start(t, Options{APIServers: 2})
	p.Apply(t, "{apiVersion: v1, kind: ServiceAccount, metadata: {name: worker}}")
	token := p.Token(t, "default", "worker")
	for _, server := range p.Servers {
		kubeconfig := "--kubeconfig=" + server.KubeconfigFor(t, token)
		if got := p.Kubectl(t, kubeconfig, "get", "--raw=/.well-known/openid-configuration"); !strings.Contains(got, Issuer) {
			t.Errorf("discovery does not name the issuer: %s", got)
		}
		got, _ := Command(filepath.Join(p.Bin, "kubectl"), kubeconfig, "get", "--raw=/api/v1/secrets").CombinedOutput()
		if !strings.Contains(string(got), "Forbidden") {
			t.Errorf("the service account was not forbidden to list Secrets: %s", got)
		}
	}
}
