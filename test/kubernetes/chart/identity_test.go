//go:build kubernetes

package chart

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestWorkloadIdentityAdmitsAServiceAccount(t *testing.T) {
	c := install(t, options{})
	blocks := manual(t, "Workload identity", 2)
	c.sh(t, blocks[0]+blocks[1])
	lease := endpoint + "/v1/leases/"

	step(t, "OnlyTheNamedAccountAndAudienceAreAccepted", func(t *testing.T) {
		acquire := func(token, resource string) error {
			return c.request(token, "POST", lease+resource, `{"holder":"test"}`, nil)
		}
		token := c.Token(t, "default", "worker", "highwater")
		c.awaitEveryPod(t, token, "/v1/leases/invoices/none", http.StatusNotFound)
		must(t, acquire(token, "invoices/1"))
		wantStatus(t, acquire(token, "payroll/1"), "403")
		wantStatus(t, acquire(c.Token(t, "default", "worker"), "invoices/2"), "401", "audience")
		wantStatus(t, acquire(c.Token(t, "default", "default", "highwater"), "invoices/2"), "401", "subject")
		signature := token[strings.LastIndex(token, ".")+1:]
		if strings.Contains(c.Kubectl(t, "logs", "--selector=apps.kubernetes.io/pod-index", "--tail=-1"), signature) {
			t.Fatal("a node logged the token")
		}
	})

	// The manual's Job, changed to hold a lease, outlives every node's memory of the issuer's keys. A kubelet rotates no
	// token within 8 minutes, so test/clients/scenarios covers that.
	step(t, "AnOutageOfTheIssuerCostsNoLease", func(t *testing.T) {
		job := blocks[1][strings.Index(blocks[1], "kubectl apply"):strings.Index(blocks[1], "kubectl wait")]
		job = edit(t, job, "metadata: {name: worker}", "metadata: {name: holder}")
		c.sh(t, edit(t, job, "[acquire, invoices/42]", "[lock, invoices/held, --, highwater, watch, invoices/held]"))
		held := func() (token int64) {
			var got struct{ Token int64 }
			testkit.Within(t, patience, "the lease", func() error { return c.call("GET", "/v1/leases/invoices/held", "", &got) })
			return got.Token
		}
		first := held()

		c.HideAPIServer()
		c.sh(t, "kubectl rollout restart statefulset highwater; kubectl rollout status statefulset highwater")
		c.awaitVoters(t, 3)
		token := c.Token(t, "default", "worker", "highwater")
		for _, pod := range c.pods(t) {
			url := podURL(pod) + "/v1/leases/invoices/held"
			must(t, c.request(token, "PUT", url, fmt.Sprintf(`{"token":%d}`, first), nil))
		}
		if phases := c.sh(t, "kubectl get pods -l job-name=holder -o 'jsonpath={.items[*].status.phase}'"); phases != "Running" {
			t.Fatalf("the holder's pods are %s", phases)
		}
	})

	// Helm deletes the nodes' service account while pods still use it.
	step(t, "CanBeTurnedOff", func(t *testing.T) {
		c.underLoad(t, func() {
			c.sh(t, "helm upgrade highwater deploy/helm/highwater --reuse-values --set workloadIdentity.enabled=false,recordFormed=false --wait")
			c.awaitVoters(t, 3)
		})
		for name, pod := range c.pods(t) {
			if pod.Spec.ServiceAccountName != "default" {
				t.Errorf("%s runs as %s", name, pod.Spec.ServiceAccountName)
			}
		}
	})
}
