//go:build kubernetes

package chart

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/highwater/highwater/internal/testkit"
)

const (
	helmInstall  = "helm install highwater deploy/helm/highwater"
	helmTemplate = "helm template highwater deploy/helm/highwater"
	unrecorded   = "has not recorded that the cluster has formed"
)

// strictNamespace has no room for a ConfigMap besides the root CA's and the list of members.
const strictNamespace = `
apiVersion: v1
kind: ResourceQuota
metadata: {name: compute}
spec: {hard: {requests.cpu: 1600m, limits.cpu: 3200m, requests.memory: 2Gi, limits.memory: 6400Mi}}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: configmaps}
spec: {hard: {configmaps: 2}}
---
apiVersion: v1
kind: LimitRange
metadata: {name: compute}
spec:
  limits: [{type: Container, min: {cpu: 100m, memory: 128Mi}, maxLimitRequestRatio: {cpu: 2, memory: 4}}]
`

// Each step begins with nothing but the Secrets, so it also shows that a new cluster forms once the claims are gone.
func TestEveryInstallRecordsThatTheClusterHasFormed(t *testing.T) {
	c := newCluster(t, options{})
	secrets, _, _ := strings.Cut(manual(t, "Install", 1)[0], "helm install")
	c.sh(t, secrets)
	c.connect(t)
	row := func(name string, install func(*testing.T)) {
		step(t, name, func(t *testing.T) {
			install(t)
			c.sh(t, "helm uninstall highwater --ignore-not-found --no-hooks --wait\n"+
				helmTemplate+` | kubectl delete --ignore-not-found --filename -
				kubectl delete pvc --all
				kubectl wait configmap/highwater-formed --for=delete --timeout=1m`)
		})
	}

	row("LateSecretThenReinstallOnEmptyVolumes", func(t *testing.T) {
		c.sh(t, "kubectl delete secret highwater-tls")
		c.refused(t, helmInstall+" --wait --timeout=5s")
		c.sh(t, "kubectl create secret generic highwater-tls --from-file=$HOME/highwater-secrets/tls")
		c.wantProtection(t)
		c.awaitRecord(t) // by the new claims
		c.sh(t, manual(t, "Uninstall", 1)[0]+"kubectl wait pods -l app.kubernetes.io/component=node --for=delete --timeout=5m\n"+helmInstall)
		c.awaitEmptyPods(t)
	})
	row("RestoreBySelector", func(t *testing.T) {
		c.sh(t, helmInstall)
		c.awaitVoters(t, 3)
		c.awaitRecord(t)
		// Like a backup tool, this drops the owners, which get other UIDs.
		c.sh(t, `kubectl get configmaps -l app.kubernetes.io/instance=highwater --field-selector metadata.name=highwater-formed -o json |
			jq '.items[0] | .metadata |= {name, labels}' > ~/record.json
			`+manual(t, "Uninstall", 1)[0]+`kubectl delete pvc --all; kubectl wait configmap/highwater-formed --for=delete --timeout=1m
			kubectl create -f ~/record.json; `+helmInstall)
		c.awaitEmptyPods(t)
		c.awaitRecord(t)
	})
	row("ArgoCD", func(t *testing.T) {
		if log := c.syncLikeArgoCD(t); !strings.Contains(log, "first install") {
			t.Fatal("the first sync looked for a cluster")
		}
		if log := c.syncLikeArgoCD(t); !strings.Contains(log, "no nodes to remove") {
			t.Fatal("the second sync did not check the cluster")
		}
		c.wantProtection(t)
	})
	row("QuotaAndLimitRange", func(t *testing.T) {
		c.Apply(t, strictNamespace)
		c.sh(t, helmInstall+" --set resources.limits.cpu=1 --wait")
		c.witness(t)
		c.awaitWarning(t, true)
		c.sh(t, "kubectl logs highwater-0 | grep 'cannot record.*exceeded quota'; kubectl delete quota configmaps")
		c.awaitWarning(t, false)
		c.sh(t, changeNoPod+"; helm rollback highwater --timeout=2m") // which runs two Jobs
		c.wantProtection(t)
		c.sh(t, "kubectl delete quota,limitrange compute")
	})
	row("TemplateAndApply", func(t *testing.T) {
		c.sh(t, helmTemplate+" | kubectl apply --filename -")
		c.wantProtection(t)
	})
	row("Kustomize", func(t *testing.T) {
		c.sh(t, `mkdir -p ~/app/charts; cp -r deploy/helm/highwater ~/app/charts
			echo 'helmCharts: [{name: highwater, releaseName: highwater, namespace: default}]' > ~/app/kustomization.yaml
			kubectl kustomize --enable-helm --helm-command `+helm3+`/helm ~/app | kubectl apply --filename -`)
		c.awaitVoters(t, 3)
		c.awaitRecord(t)
	})
	row("Helm3WithoutHooks", func(t *testing.T) {
		c.sh(t, helm3+"/"+helmInstall+" --no-hooks")
		c.awaitVoters(t, 3)
		c.awaitRecord(t)
		const account = " --as system:serviceaccount:default:highwater-nodes"
		for _, request := range []string{"create configmap/other", "patch configmap/highwater-members", "list pvc", "patch statefulset/highwater"} {
			c.refused(t, "kubectl auth can-i "+request+account, "no")
		}
		// Paused pods would form a cluster.
		c.sh(t, `kubectl patch configmap highwater-formed -p '{"data":{"HIGHWATER_PAUSED":"true"}}'`)
		c.wantProtection(t)
	})
	row("UnchangedReleaseHasTheTemplatesHooks", func(t *testing.T) {
		compare := "; diff -B <(helm get hooks highwater) <(" + helmTemplate + " --is-upgrade --show-only templates/hooks.yaml)"
		c.sh(t, helmInstall+compare)
		c.awaitVoters(t, 3)
		c.sh(t, "helm upgrade highwater deploy/helm/highwater"+compare)
	})
	row("WithoutARole", func(t *testing.T) {
		c.sh(t, helmInstall+" --set recordFormed=false --wait")
		if c.sh(t, "kubectl get roles,rolebindings,serviceaccounts -l app.kubernetes.io/name -o name") != "" || *c.podTemplate(t).AutomountServiceAccountToken {
			t.Fatal("the nodes have a role, an account or a token")
		}
		c.awaitWarning(t, true)
		c.sh(t, manual(t, "Record that the cluster has formed", 1)[0])
		c.awaitWarning(t, false)
		c.replaceAllVolumes(t)
	})
}

// syncLikeArgoCD applies the chart between its upgrade hooks, which must succeed. It returns the log of the first.
func (c *cluster) syncLikeArgoCD(t *testing.T) string {
	objects := strings.Split(c.sh(t, helmTemplate+" --show-only templates/hooks.yaml"), "\n---\n")
	hook := func(name string) string {
		c.Apply(t, objects[slices.IndexFunc(objects, func(o string) bool { return strings.Contains(o, "helm.sh/hook: "+name) })])
		// An earlier attempt can fail, if DNS has cached that the new pods do not exist.
		return c.sh(t, fmt.Sprintf(`job=highwater-%s; kubectl wait job/$job --for=condition=Complete --timeout=5m
			kubectl logs "$(kubectl get pods -l job-name=$job --field-selector status.phase=Succeeded -o name)"; kubectl delete job $job`, name))
	}
	log := hook("pre-upgrade")
	c.sh(t, helmTemplate+" --no-hooks | kubectl apply --filename -")
	c.awaitVoters(t, 3)
	hook("post-upgrade")
	return log
}

// wantProtection waits for a cluster, and requires that no second one forms once all its volumes are lost.
func (c *cluster) wantProtection(t *testing.T) {
	t.Helper()
	c.awaitVoters(t, 3)
	c.sh(t, "kubectl get configmap highwater-formed") // before Kubernetes has sent any client to a pod
	c.replaceAllVolumes(t)
}

// replaceAllVolumes stops the pods first, because an empty one that meets the old cluster would wait in any case.
func (c *cluster) replaceAllVolumes(t *testing.T) {
	t.Helper()
	c.sh(t, `kubectl scale statefulset highwater --replicas=0; kubectl delete pvc data-highwater-{0,1,2}
		kubectl scale statefulset highwater --replicas=3`)
	c.awaitEmptyPods(t)
}

// awaitEmptyPods waits until each pod has found the others, and still forms no cluster.
func (c *cluster) awaitEmptyPods(t *testing.T) {
	t.Helper()
	for _, pod := range threePods {
		testkit.Within(t, patience, pod+" to wait", func() error {
			_, err := c.try(t, "kubectl logs "+pod+" --tail=1 | grep -e '--formed forbids.*existing cluster.*existing cluster'")
			if err != nil {
				time.Sleep(2 * time.Second)
			}
			return err
		})
	}
}

// awaitRecord waits until the StatefulSet and the three present claims own the ConfigMap.
func (c *cluster) awaitRecord(t *testing.T) {
	t.Helper()
	want := strings.Fields(c.sh(t, "kubectl get statefulset/highwater pvc/data-highwater-{0,1,2} -o 'jsonpath={.items[*].metadata.uid}'"))
	poll(t, "the record", func() error {
		var record corev1.ConfigMap
		err := c.Get("/api/v1/namespaces/default/configmaps/highwater-formed", &record)
		var owners []string
		for _, owner := range record.OwnerReferences {
			owners = append(owners, string(owner.UID))
		}
		if slices.ContainsFunc(want, func(uid string) bool { return !slices.Contains(owners, uid) }) {
			return fmt.Errorf("its owners are %v, want %v; error %v", record.OwnerReferences, want, err)
		}
		return nil
	})
}

// awaitWarning waits until highwater status and every node's metric say whether the record is missing.
func (c *cluster) awaitWarning(t *testing.T, want bool) {
	t.Helper()
	metric := map[bool]string{false: "\nhighwater_formed_unrecorded 0\n", true: "\nhighwater_formed_unrecorded 1\n"}[want]
	key := c.sh(t, "cat ~/highwater-secrets/keys/metrics 2> /dev/null")
	poll(t, "the warning", func() error {
		for name, pod := range c.pods(t) {
			if text, err := c.send(key, "GET", podURL(pod)+"/metrics", ""); !strings.Contains(string(text), metric) {
				return fmt.Errorf("the metrics of %s lack %q; error %v", name, metric, err)
			}
		}
		if status, err := c.highwater("status").CombinedOutput(); err != nil || strings.Contains(string(status), unrecorded) != want {
			return fmt.Errorf("highwater status printed %s and returned %v", status, err)
		}
		return nil
	})
}
