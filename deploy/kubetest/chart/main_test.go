//go:build kubernetes

package chart

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/deploy/kubetest/chart/kubelet"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// oldRelease is v0.6.0. Later charts have defaults that its values lack, and its image cannot pause.
const oldRelease = "be07ee1"

// upgradedReleases are the commits from which the tests upgrade.
var upgradedReleases = []string{testbin.Latest(), oldRelease}

var (
	root = testkit.Path(".")
	must = testkit.Must
)

func TestMain(m *testing.M) {
	kubelet.Isolate(download)
	m.Run()
}

// download fetches what the tests need from the network: the control plane, and the modules of all versions.
func download() error {
	cmd := exec.Command("sh", "-ec", `deploy/kubetest/tools/build > /dev/null
		go mod download
		release=$(mktemp -d); trap 'rm -r "$release"' EXIT
		for commit; do
			git archive "$commit" go.mod go.sum | tar -xC "$release"
			go -C "$release" mod download
		done`, "sh")
	cmd.Args = append(cmd.Args, upgradedReleases...)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("prepare the tests: %w", err)
	}
	return nil
}

// build is a version of Highwater.
type build struct {
	source string // directory with its Dockerfile and deploy/helm
	binary string
}

func current(t *testing.T) build { return build{root, testbin.Current(t)} }

func released(t *testing.T, commit string) build {
	source := t.TempDir()
	testkit.Run(t, exec.Command("sh", "-c", `git -C "$0" archive "$1" Dockerfile deploy/helm | tar -xC "$2"`,
		root, commit, source))
	return build{source, testbin.ReleasedAt(t, commit)}
}

func (b build) image(t *testing.T) *kubelet.Image {
	return kubelet.NewImage(t, b.binary, filepath.Join(b.source, "Dockerfile"))
}
