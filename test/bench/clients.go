package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
)

const clientsMethod = `## Python and TypeScript

Three nodes each. Every client is connected to the leader, with default settings unless its row names an option.
Medians of %d interleaved runs of %v, each in a new process that first warms up for half as long.

- Python uses Client.hold, and kazoo's Lock on ZooKeeper. TypeScript uses Client.withLease, and has no peer.
- Each thread or task holds and releases a name of its own.

`

const (
	python     = "/var/cache/highwater/python/bin/python" // from scripts/install-test-tools, with h11 and kazoo
	node       = "node"
	workersDir = "test/bench/workers"
)

// clientRows use their workloads only to warm up the servers. Handover sends the requests that kazoo's Lock does.
var clientRows = []row{
	{id: "python-1", label: "Python, 1 thread", work: load.Handover, workers: 1, language: "Python"},
	{id: "typescript-1", label: "TypeScript, 1 task", work: load.Cycle, workers: 1, language: "TypeScript"},
	{id: "typescript-64", label: "TypeScript, 64 tasks on one client", work: load.Cycle, workers: 64,
		language: "TypeScript"},
	{id: "typescript-no-fetch-1", label: "TypeScript, useFetch: false, 1 task", work: load.Cycle, workers: 1,
		language: "TypeScript without fetch"},
	{id: "typescript-no-fetch-64", label: "TypeScript, useFetch: false, 64 tasks", work: load.Cycle, workers: 64,
		language: "TypeScript without fetch"},
}

func (b *benchmark) clients(ctx context.Context) error {
	fmt.Printf(clientsMethod, b.Repeats, b.Duration)
	compiled := filepath.Join(b.work, "typescript", workersDir, "hold.js")
	ours := contender{name: "Highwater", service: &system.Highwater{Binary: b.Highwater}}
	ours.workers = map[string]system.Worker{
		"Python":                   b.pythonWorker("highwater"),
		"TypeScript":               {node, compiled, "default"},
		"TypeScript without fetch": {node, compiled, "no-fetch"},
	}
	peer := b.systems()["zookeeper"]
	peer.workers = map[string]system.Worker{"Python": b.pythonWorker("kazoo")}
	contenders, reference := b.choose(map[string]contender{"go-client": ours, "highwater": ours, "zookeeper": peer})
	if len(contenders) == 0 {
		return errors.New("--systems must include highwater or zookeeper")
	}
	return b.compare(ctx, "Hold and release, cycles/s", grid{clientRows, contenders}, reference)
}

// pythonWorker returns the command that measures a library, which is kazoo or the checkout's client.
func (b *benchmark) pythonWorker(library string) []string {
	source := "PYTHONPATH=" + filepath.Join(b.Checkout, "clients/python/src")
	return []string{"env", source, python, "-B", filepath.Join(b.Checkout, workersDir, "hold.py"), library}
}

func (b *benchmark) findPython(ctx context.Context) (string, error) {
	return system.Output(ctx, b.work, python, "--version")
}

func (b *benchmark) findKazoo(ctx context.Context) (string, error) {
	version, err := system.Output(ctx, b.work, python, "-c", "import kazoo.version; print(kazoo.version.__version__)")
	if err != nil {
		return "", hint.With(err, "run scripts/install-test-tools")
	}
	return version, nil
}

// buildTypeScript compiles the worker and the checkout's client, and returns the version of Node.js.
func (b *benchmark) buildTypeScript(ctx context.Context) (string, error) {
	tsc := filepath.Join(b.Checkout, "clients/typescript/scripts/tsc")
	_, err := system.Output(ctx, b.Checkout, tsc, "-p", workersDir, "--outDir", filepath.Join(b.work, "typescript"))
	if err != nil {
		return "", hint.With(err, "run scripts/install-test-tools, then scripts/check-clients")
	}
	return system.Output(ctx, b.work, node, "--version")
}
