//go:build kubernetes

package chart

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/highwater/highwater/deploy/kubetest/chart/nodes"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
)

func TestUpgradeFromARelease(t *testing.T) {
	for _, commit := range upgradedReleases {
		t.Run(commit, func(t *testing.T) { upgradeFrom(t, commit) })
	}
}

func upgradeFrom(t *testing.T, commit string) {
	c := newCluster(t, options{images: []nodes.Image{releasedImage(t, commit)}})
	releaseVersion := testbin.VersionOf(t, commit)
	c.sh(t, fmt.Sprintf("cd %q; PATH=%q:$PATH\n", releasedSource(t, commit), filepath.Dir(testbin.ReleasedAt(t, commit)))+
		edit(t, manual(t, "Install", 1)[0], version.Number, releaseVersion))
	c.connect(t)
	c.awaitVoters(t, 3)
	c.wantVersion(t, releaseVersion)

	if commit == oldRelease {
		c.withoutRestart(t, threePods, func() {
			c.refused(t, manual(t, "Rebuild from a backup", 2)[1], "requires an image of v0.9.0")
		})
	}

	c.underLoad(t, func() {
		c.sh(t, manual(t, "Upgrade", 1)[0])
		c.awaitVoters(t, 3)
		c.wantVersion(t, version.Number)
	})
	c.sh(t, "kubectl get configmap highwater-formed")
	// The reused values may lack the defaults that the new chart has added.
	spec := c.podTemplate(t)
	if group := spec.SecurityContext.FSGroup; group == nil || *group != 65532 || len(spec.TopologySpreadConstraints) != 1 {
		t.Fatalf("the upgrade left %v and %v", spec.SecurityContext, spec.TopologySpreadConstraints)
	}

	c.underLoad(t, func() {
		c.sh(t, edit(t, manual(t, "Roll back", 1)[0], "REVISION", "1"))
		c.awaitVoters(t, 3)
		c.wantVersion(t, releaseVersion)
	})

	// The release's chart has no hook that deletes the ConfigMap, which must not keep a new cluster from forming.
	c.sh(t, manual(t, "Uninstall", 1)[0]+"kubectl delete pvc data-highwater-{0,1,2}; kubectl get configmap highwater-formed")
	c.sh(t, "helm install highwater deploy/helm/highwater")
	c.awaitVoters(t, 3)
	c.sh(t, "kubectl get configmap highwater-formed")
}

// Helm 3 accepted the duplicate that the old chart rendered. Its patch must not remove both entries.
func TestHelm3KeepsAnOverriddenVariable(t *testing.T) {
	c := newCluster(t, options{helm3: true})
	want := map[string]string{"HIGHWATER_LOG_FORMAT": "text", "HIGHWATER_API_KEY": "own", "HIGHWATER_ENDPOINTS": "https://own:8400"}
	var extraEnv []string
	for name, value := range want {
		extraEnv = append(extraEnv, fmt.Sprintf(`{"name":%q,"value":%q}`, name, value))
	}
	c.sh(t, fmt.Sprintf(`helm install highwater %s/deploy/helm/highwater --set-json 'extraEnv=[%s]'
		helm upgrade highwater deploy/helm/highwater --reuse-values --no-hooks`, releasedSource(t, oldRelease), strings.Join(extraEnv, ",")))
	last := map[string]corev1.EnvVar{}
	for _, variable := range c.podTemplate(t).Containers[0].Env {
		last[variable.Name] = variable
	}
	for name, value := range want {
		if last[name] != (corev1.EnvVar{Name: name, Value: value}) {
			t.Errorf("%s is %+v, want the value %s", name, last[name], value)
		}
	}
}

func (c *cluster) wantVersion(t *testing.T, want string) {
	t.Helper()
	testkit.Within(t, patience, "the upgrade", func() error {
		members, err := c.members()
		for _, m := range members {
			if m.Version != want {
				return fmt.Errorf("%s runs %s, want %s", m.ID, m.Version, want)
			}
		}
		return err
	})
}
