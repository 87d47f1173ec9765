//go:build kubernetes

package chart

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// The plain manifest has its instructions in a comment, where the commands that install it are indented. It runs in
// another namespace than kubectl's default.
func TestPlainManifestFormsAClusterAndRecovers(t *testing.T) {
	c := newCluster(t, options{defaultDelays: true})
	c.unevenZones(t)
	manifest := testkit.Read(t, "docs/deploy/kubernetes.yaml")
	must(t, os.WriteFile(filepath.Join(c.home, "kubernetes.yaml"), []byte(manifest), 0o644))
	script := `cd; kubectl create namespace locks; kubectl() { command kubectl -n locks "$@"; }` + "\n"
	for _, match := range regexp.MustCompile(`(?m)^#   ( {0,4}\S.*\n)`).FindAllStringSubmatch(manifest, -1) {
		script += match[1]
	}
	c.sh(t, script+"kubectl get configmap highwater-formed")
	c.sh(t, "kubectl -n locks delete pods highwater-{0,1,2}; kubectl -n locks rollout status statefulset highwater")
	c.wantQuickStart(t, "locks", threePods...)
	c.wantZones(t, "locks", "a b c")
	c.withoutDNS(t, func() { c.wantNodeList(t, "kubectl -n locks exec highwater-0 -- highwater node list") })

	c.Break("highwater-0")
	c.Break("highwater-1")
	c.sh(t, `kubectl -n locks delete pvc/data-highwater-{0,1} pod/highwater-{0,1}
		kubectl -n locks wait pod/highwater-2 --for=condition=Ready=false --timeout=5m`)
	script = edit(t, regexp.MustCompile(`highwater recover-kubernetes [^,]*`).FindString(manifest), "NAMESPACE", "locks")
	c.sh(t, script+" --yes")
	c.ResolveIn("locks")
	next := "HIGHWATER_API_KEY=$(head -n 1 ~/operator) highwater next orders --tls-ca ~/certs/ca.crt --endpoints https://highwater:8400"
	c.refused(t, next, "paused")
	c.sh(t, script+" --yes --resume")
	c.sh(t, next)
	c.sh(t, "kubectl -n locks exec highwater-0 -- highwater recover-volumes inspect | grep -E 'replaces\":.\"[0-9a-f]{32}'")
}
