//go:build kubernetes

package chart

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/highwater/highwater/deploy/kubetest/chart/kubelet"
	"github.com/highwater/highwater/internal/testkit"
)

// The previous release.
const releaseVersion, releaseCommit = "v0.3.0", "05ffddf"

var (
	root    = testkit.Path(".")
	scratch string
	images  []string // to be removed
)

func TestMain(m *testing.M) {
	var err error
	if scratch, err = os.MkdirTemp("", "highwater-chart-"); err != nil {
		log.Fatal(err)
	}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
	go func() {
		<-interrupted
		kubelet.RemoveAll()
		removeBuilds()
		os.Exit(1)
	}()
	m.Run()
	removeBuilds()
}

func removeBuilds() {
	building.Lock()
	defer building.Unlock()
	defer os.RemoveAll(scratch)
	for _, image := range images {
		if output, err := exec.Command("docker", "rmi", image).CombinedOutput(); err != nil {
			log.Printf("%v: %s", err, output)
		}
	}
}

// build is a version of Highwater.
type build struct {
	source string // directory
	bin    string // directory of the binary
	image  string
}

var (
	current  = sync.OnceValues(func() (build, error) { return buildImage("current", root) })
	released = sync.OnceValues(func() (build, error) {
		source := filepath.Join(scratch, releaseCommit)
		if err := run("sh", "-c", `mkdir "$1" && git -C "$2" archive "$3" | tar -xC "$1"`, "sh", source, root, releaseCommit); err != nil {
			return build{}, err
		}
		return buildImage(releaseVersion, source)
	})
	building sync.Mutex
)

func buildImage(name, source string) (build, error) {
	building.Lock()
	defer building.Unlock()
	dir := filepath.Join(scratch, name)
	b := build{source, filepath.Join(dir, "bin"), "highwater.invalid/" + filepath.Base(scratch) + ":" + name}
	if err := run("./build-image", source, dir, b.image); err != nil {
		return build{}, err
	}
	images = append(images, b.image)
	return b, nil
}

func run(program string, args ...string) error {
	if output, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, output)
	}
	return nil
}

var must = testkit.Must
