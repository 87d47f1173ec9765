package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
)

const javaMethod = `## Java

Three nodes each. Both clients are connected to the leader, with default settings.
Medians of %d interleaved runs of %v, each in a new JVM that first warms up for half as long.

- Highwater uses Client.hold, and ZooKeeper uses Curator's InterProcessMutex. Both would wait for up to a minute.
- Each thread holds and releases a name of its own.

`

// javaRuns is how many times --duration a run takes, so that the JIT compiler can finish during its warm-up.
const javaRuns = 4

// javaRows use their workloads only to warm up the servers. Handover sends the requests that Curator does.
var javaRows = []row{
	{id: "java-1", label: "Java, 1 thread", work: load.Handover, workers: 1, language: "Java"},
	{id: "java-64", label: "Java, 64 threads on one client", work: load.Cycle, workers: 64, language: "Java"},
}

func (b *benchmark) java(ctx context.Context) error {
	longer := *b
	longer.Duration *= javaRuns
	fmt.Printf(javaMethod, b.Repeats, longer.Duration)
	worker := func(library string) map[string]system.Worker {
		return map[string]system.Worker{"Java": b.javaWorker("Hold", library)}
	}
	ours := contender{name: "Highwater", service: &system.Highwater{Binary: b.Highwater}, workers: worker("highwater")}
	peer := b.systems()["zookeeper"]
	peer.workers = worker("curator")
	contenders, reference := b.choose(map[string]contender{"go-client": ours, "highwater": ours, "zookeeper": peer})
	if len(contenders) == 0 {
		return errors.New("--systems must include highwater or zookeeper")
	}
	return longer.compare(ctx, "Hold and release in Java, cycles/s", grid{javaRows, contenders}, reference)
}

func (b *benchmark) javaWorker(class string, args ...string) []string {
	classpath := b.javaTarget("classes") + ":" + b.javaTarget("dependency/*")
	return append([]string{"java", "-cp", classpath, "comparison." + class}, args...)
}

func (b *benchmark) javaTarget(name string) string {
	return filepath.Join(b.work, workersDir, "java/target", name)
}

// buildJava compiles a copy of the worker and of the checkout's client, and returns the versions of Curator and Java.
func (b *benchmark) buildJava(ctx context.Context) (string, error) {
	const script = `tar -c --exclude target clients/java "$1" | tar -xC "$0" && cd "$0/clients/java" &&
		mvn -B -q -Pcomparison -pl :comparison -am -Dmaven.test.skip \
			package dependency:copy-dependencies -DincludeScope=runtime >&2`
	if _, err := system.Output(ctx, b.Checkout, "sh", "-c", script, b.work, workersDir+"/java"); err != nil {
		return "", hint.With(err, "put JDK 25 and Maven 3.10 on PATH")
	}
	jars, err := filepath.Glob(b.javaTarget("dependency/curator-recipes-*.jar"))
	if len(jars) == 0 {
		return "", errors.Join(errors.New("the build did not fetch Curator"), err)
	}
	java, err := system.Output(ctx, b.work, "java", "--version")
	return strings.TrimSuffix(filepath.Base(jars[0]), ".jar") + "; " + java, err
}
