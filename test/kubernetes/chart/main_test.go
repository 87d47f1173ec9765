//go:build kubernetes

package chart

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
	"github.com/highwater/highwater/test/kubernetes/chart/nodes"
)

var (
	root = testkit.Path(".")
	must = testkit.Must
)

// registry replaces the manual's placeholder. Its images are on the nodes, and nothing can be pulled from it.
const registry = "registry.invalid"

const imageFile = "highwater.tar"

func TestMain(m *testing.M) {
	nodes.Isolate(prepare, "TestPlannedWorkCostsNoLease", "TestRecoveryFitsAnOrganisationsCluster",
		"TestDisastersRepeatNothing", "TestRecoveryLosesNothing", "TestEveryInstallRecordsThatTheClusterHasFormed",
		"TestRefusalsAndHooksInHelm4", "TestMistakesLoseNoData", "TestPodsOutpaceDNSAndFollowTheirSecrets",
		"TestWorkloadIdentityAdmitsAServiceAccount", "TestUpgradeFromTheLastRelease")
	m.Run()
}

// prepare does what needs the network. It fetches the modules of this version and of the last release, and builds the Dockerfile into dir.
func prepare(dir string) error {
	cmd := exec.Command("sh", "-ec", `archive=$1 image=$2 tag=$3 commit=$4
		go mod download
		release=$(mktemp -d); trap 'rm -r "$release"' EXIT
		git archive "$commit" go.mod go.sum | tar -xC "$release"
		go -C "$release" mod download
		test/kubernetes/testbed/engine --online scripts/docker-bases
		DOCKER_BUILDKIT=0 test/kubernetes/testbed/engine docker build --quiet --build-arg GO_IMAGE=highwater.invalid/golang \
			--tag "$image:$tag" --tag "$image:NEW_TAG" --tag highwater:local .
		test/kubernetes/testbed/engine docker save "$image:$tag" "$image:NEW_TAG" highwater:local > "$archive"`,
		"sh", filepath.Join(dir, imageFile), registry+"/highwater", version.Number, testbin.Latest())
	cmd.Dir, cmd.Stderr = root, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("prepare the tests: %w", err)
	}
	return nil
}

// currentImage is what the Dockerfile builds.
func currentImage() nodes.Image { return nodes.Image(filepath.Join(os.TempDir(), imageFile)) }

// releasedImage has the last release's binary, with the settings of its Dockerfile.
func releasedImage(t *testing.T, tag string) nodes.Image {
	return nodes.ImageOf(t, registry+"/highwater:"+tag, testbin.ReleasedAt(t, testbin.Latest()), nodes.ImageConfig{
		User: "65532:65532", Env: []string{"PATH=/bin", "HIGHWATER_DATA_DIR=/data"}, Entrypoint: []string{"/bin/highwater"},
	})
}

// releasedSource returns a directory with the last release's deploy/helm.
func releasedSource(t *testing.T) string {
	source := t.TempDir()
	testkit.Run(t, exec.Command("sh", "-c", `git -C "$0" archive "$1" deploy/helm | tar -xC "$2"`, root, testbin.Latest(), source))
	return source
}
