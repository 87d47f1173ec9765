//go:build kubernetes

package chart

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/deploy/kubetest/chart/nodes"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
)

// oldRelease is v0.6.0. Later charts have defaults that its values lack, and its image cannot pause.
const oldRelease = "be07ee1"

// upgradedReleases are the commits from which the tests upgrade.
var upgradedReleases = []string{testbin.Latest(), oldRelease}

var (
	root = testkit.Path(".")
	must = testkit.Must
)

// registry replaces the manual's placeholder. Its images are on the nodes, and nothing can be pulled from it.
const registry = "registry.invalid"

const imageFile = "highwater.tar"

func TestMain(m *testing.M) {
	nodes.Isolate(prepare)
	m.Run()
}

// prepare does what needs the network. It fetches the modules of all versions, and builds the Dockerfile into dir.
func prepare(dir string) error {
	cmd := exec.Command("sh", "-ec", `archive=$1 image=$2 tag=$3; shift 3
		go mod download
		release=$(mktemp -d); trap 'rm -r "$release"' EXIT
		for commit; do
			git archive "$commit" go.mod go.sum | tar -xC "$release"
			go -C "$release" mod download
		done
		deploy/testbed/engine --online scripts/docker-bases
		DOCKER_BUILDKIT=0 deploy/testbed/engine docker build --quiet --build-arg GO_IMAGE=highwater.invalid/golang \
			--tag "$image:$tag" --tag "$image:NEW_TAG" --tag highwater:local .
		deploy/testbed/engine docker save "$image:$tag" "$image:NEW_TAG" highwater:local > "$archive"`,
		"sh", filepath.Join(dir, imageFile), registry+"/highwater", version.Number)
	cmd.Args = append(cmd.Args, upgradedReleases...)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("prepare the tests: %w", err)
	}
	return nil
}

// currentImage is what the Dockerfile builds.
func currentImage() nodes.Image { return nodes.Image(filepath.Join(os.TempDir(), imageFile)) }

// releasedImage has a release's binary, with the settings that every release's Dockerfile has.
func releasedImage(t *testing.T, commit string) nodes.Image {
	return nodes.ImageOf(t, registry+"/highwater:"+testbin.VersionOf(t, commit), testbin.ReleasedAt(t, commit), nodes.ImageConfig{
		User: "65532:65532", Env: []string{"PATH=/bin", "HIGHWATER_DATA_DIR=/data"}, Entrypoint: []string{"/bin/highwater"},
	})
}

// releasedSource returns a directory with a release's deploy/helm.
func releasedSource(t *testing.T, commit string) string {
	source := t.TempDir()
	testkit.Run(t, exec.Command("sh", "-c", `git -C "$0" archive "$1" deploy/helm | tar -xC "$2"`, root, commit, source))
	return source
}
