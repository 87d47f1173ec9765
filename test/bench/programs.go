package main

import (
	"context"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/test/bench/system"
	"github.com/highwater/highwater/test/bench/table"
)

// preparePrograms finds or builds the programs that the sections need, and adds their versions to setup.
func (b *benchmark) preparePrograms(ctx context.Context, setup *table.Table) error {
	if err := os.Setenv("GOTMPDIR", b.work); err != nil { // an interrupted build leaves its files behind
		return err
	}
	for _, program := range []struct {
		name    string
		needed  bool
		prepare func(context.Context) (version string, err error)
	}{
		{"ZooKeeper", b.compares("zookeeper"), b.findZooKeeper},
		{"kazoo", b.runs("clients") && b.compares("zookeeper"), b.findKazoo},
		{"Python", b.runs("clients"), b.findPython},
		{"Node.js", b.runs("clients"), b.buildTypeScript},
		{"etcd", b.compares("etcd"), b.buildEtcd},
		{"Highwater", true, b.buildHighwater},
		{"Baseline", b.compares("baseline"), b.buildBaseline},
	} {
		if !program.needed {
			continue
		}
		log.Print("preparing ", program.name)
		version, err := program.prepare(ctx)
		if err != nil {
			return err
		}
		setup.Add(program.name, firstLine(version))
	}
	return nil
}

func (b *benchmark) findZooKeeper(ctx context.Context) (string, error) {
	const main = "org.apache.zookeeper.version.VersionInfoMain"
	version, err := system.Output(ctx, b.work, "java", "-cp", b.ZookeeperJar, main)
	if err != nil {
		return "", hint.With(err, "run 'apt-get install zookeeper', or omit it: --systems go-client,highwater,etcd")
	}
	java, err := system.Output(ctx, b.work, "java", "--version")
	return version + "; " + java, err
}

func (b *benchmark) buildEtcd(ctx context.Context) (version string, err error) {
	module := filepath.Join(b.Checkout, "test/bench")
	if b.etcd, err = system.Output(ctx, module, "go", "tool", "-n", "go.etcd.io/etcd/server/v3"); err != nil {
		return "", err
	}
	return system.Output(ctx, b.work, b.etcd, "--version")
}

func (b *benchmark) buildHighwater(ctx context.Context) (string, error) {
	if b.Highwater != "" {
		return exec.LookPath(b.Highwater)
	}
	b.Highwater = filepath.Join(b.work, "highwater")
	if _, err := system.Output(ctx, b.Checkout, "go", "build", "-o", b.Highwater, "./cmd/highwater"); err != nil {
		return "", err
	}
	return system.Output(ctx, b.Checkout, "git", "describe", "--tags", "--always", "--dirty")
}

func (b *benchmark) buildBaseline(ctx context.Context) (string, error) {
	if b.Baseline != "" {
		return exec.LookPath(b.Baseline)
	}
	b.Baseline = filepath.Join(b.work, "baseline")
	archive := filepath.Join(b.work, "source.tar")
	_, err := system.Output(ctx, b.Checkout, "git", "archive", "--prefix=source/", "-o", archive, b.BaselineCommit)
	if err != nil {
		return "", hint.With(err, "check --baseline-commit, run 'git fetch --unshallow', or set --baseline")
	}
	if _, err := system.Output(ctx, b.work, "tar", "-xf", archive); err != nil {
		return "", err
	}
	_, err = system.Output(ctx, b.work, "go", "-C", "source", "build", "-o", b.Baseline, "./cmd/highwater")
	return b.BaselineCommit, err
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}
