//go:build kubernetes

package chart

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The plain manifest has its instructions in a comment, where commands are indented.
func TestPlainManifestFormsACluster(t *testing.T) {
	c := newCluster(t, options{})
	manifest, err := os.ReadFile(filepath.Join(root, "docs/deploy/kubernetes.yaml"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(c.home, "kubernetes.yaml"), manifest, 0o644))
	script := "cd\n"
	for _, match := range regexp.MustCompile(`(?m)^#   ( {0,4}\S.*\n)`).FindAllSubmatch(manifest, -1) {
		script += string(match[1])
	}
	c.sh(t, script+"kubectl rollout status statefulset highwater")
	if list := c.sh(t, "kubectl exec highwater-0 -- highwater node list"); strings.Count(list, "follower") != 2 {
		t.Fatal("the cluster does not have two followers")
	}
}
