// Package costs measures what fenced blocks, scheduled runs and the queue adapters cost in each language. It has only
// benchmarks, which scripts/guard-costs prints as tables.
package costs

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

const (
	python      = "/var/cache/highwater/python/bin/python"
	nodeModules = "/var/cache/highwater/node/libraries/node_modules"
)

// tree is the source of the checkout or of a release, whose clients the programs of testdata use.
type tree struct {
	source string
	work   string
	built  map[string]bool // by language
}

func checkout(b *testing.B) *tree { return &tree{testkit.Path("."), b.TempDir(), map[string]bool{}} }

func lastRelease(b *testing.B) *tree {
	t := &tree{b.TempDir(), b.TempDir(), map[string]bool{}}
	testbin.Run(b, nil, "sh", "-c", `git -C "$0" archive "$1" | tar -xC "$2"`, testkit.Path("."), testbin.Latest(), t.source)
	return t
}

// builds has a script for each language that needs one. It runs in the source, with the work directory as $0.
var builds = map[string]string{
	"Go": `go build -o "$0/blocks" "$1/blocks.go"`,
	"TypeScript": `cd clients/typescript && scripts/tsc --outDir "$0/dist" && cp package.json "$1"/*.mjs "$0" &&
		ln -s ` + nodeModules + ` "$0"`,
	"Java": `tar -cC clients --exclude target java | tar -xC "$0" && cd "$0/java" &&
		mvn -B -q -pl highwater-jdbc -am compile dependency:build-classpath -Dmdep.outputFile=target/classpath`,
}

// command returns the command that runs a program of testdata.
func (t *tree) command(b *testing.B, language, program string) []string {
	testdata := testkit.Path("test/clients/costs/testdata")
	if script := builds[language]; script != "" && !t.built[language] {
		testbin.Run(b, nil, "env", "-C", t.source, "sh", "-c", script, t.work, testdata)
		t.built[language] = true
	}
	switch language {
	case "Go":
		return []string{filepath.Join(t.work, program)}
	case "Python":
		return []string{"env", "PYTHONPATH=" + t.source + "/clients/python/src", python, "-B", testdata + "/" + program + ".py"}
	case "TypeScript":
		return []string{"node", filepath.Join(t.work, program+".mjs")}
	}
	target := filepath.Join(t.work, "java/highwater-jdbc/target")
	libraries, err := os.ReadFile(target + "/classpath")
	testkit.Must(b, err)
	return []string{"java", "-cp", target + "/classes:" + string(libraries), testdata + "/" + program + ".java"}
}

// worker is a program that does what each line of its input says, and then prints "done".
type worker struct {
	in  io.Writer
	out *bufio.Scanner
}

func startWorker(b *testing.B, env []string, command ...string) worker {
	cmd := testbin.Command(b, env, command...)
	cmd.Stderr, cmd.Cancel = os.Stderr, nil
	in, err := cmd.StdinPipe()
	testkit.Must(b, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(b, err)
	testkit.Must(b, cmd.Start())
	b.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); !cmd.ProcessState.Success() {
			b.Errorf("%v: %v", command, err)
		}
	})
	return worker{in, bufio.NewScanner(out)}
}

// does returns a function that has the worker perform one line.
func (w worker) does(what string, count int) func() error {
	return func() error {
		fmt.Fprintln(w.in, what, count)
		if !w.out.Scan() || w.out.Text() != "done" {
			return fmt.Errorf("after %s %d, the worker printed %q, want done", what, count, w.out.Text())
		}
		return nil
	}
}
