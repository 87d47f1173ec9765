//go:build generated

package clients

// These tests give the OpenAPI description to other projects' tools, which generated/install installs.

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

const generators = "/var/cache/highwater/generators"

// inCopyOf runs a script in a copy of a directory, beside the description that a node serves, and returns its output.
func inCopyOf(t *testing.T, source, node, script string, env ...string) (dir, output string) {
	t.Helper()
	dir = t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(source)))
	prelude := `cd "$0"; curl -fsSO "$NODE/openapi.yaml"; PATH=$PATH:$TOOLS/python/bin:$TOOLS/node_modules/.bin
		openapi-generator-cli() { java -XX:TieredStopAtLevel=1 -jar "$TOOLS/openapi-generator-cli.jar" "$@" > generator.log; }
		`
	env = append(env, "NODE="+node, "TOOLS="+generators, "LC_ALL=C.UTF-8")
	return dir, run(t, env, "bash", "-euc", prelude+script, dir)
}

func TestGeneratedClientsWorkWithoutEdits(t *testing.T) {
	const transcript = `acquired NAME
refused urn:highwater:problem:lease-held a
renewed true
released true
waited true
session NAME/part
ended true
values 3
batch 200 urn:highwater:problem:lease-lost
`
	for language, script := range map[string]string{
		"go": `go generate; go mod tidy -diff; go vet; go run . "$NODE" "$NAME"`,
		"typescript": `ln -s "$TOOLS/node_modules" .; openapi-typescript openapi.yaml -o api.d.ts >&2
			tsc --strict --skipLibCheck --module nodenext --types node main.ts; node main.js "$NODE" "$NAME"`,
		"python": `openapi-python-client generate --path openapi.yaml --meta none --output-path api >&2
			ruff check -q --line-length 120 main.py; "$TOOLS/python/bin/python" main.py "$NODE" "$NAME"`,
		"java": `openapi-generator-cli generate -i openapi.yaml -g java --library native -o api
			javac -cp "$TOOLS/jars/*" -d classes Main.java $(find api/src/main -name '*.java')
			java -cp "classes:$TOOLS/jars/*" Main "$NODE" "$NAME"`,
	} {
		t.Run(language, func(t *testing.T) {
			name := "generated/a b+c%2f?é"
			_, got := inCopyOf(t, "generated/"+language, startCluster(t, 1).Endpoint(0), script, "NAME="+name)
			if want := strings.ReplaceAll(transcript, "NAME", name); strings.ToLower(got) != want {
				t.Errorf("the client printed\n%s\nwant\n%s", got, want)
			}
		})
	}
}

func TestGeneratedRequestsMatchTheDescription(t *testing.T) {
	c := launch(t, testbin.Current(t), 1, "--max-wait", "1s")
	c.take("ready", time.Second)
	inCopyOf(t, "generated/checks", c.Endpoint(0), `
		REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true redocly lint openapi.yaml >&2
		schemathesis run openapi.yaml --url "$NODE" >&2`)
}

// This test follows docs/develop/http.md.
func TestGeneratedWorkerSurvivesTheLeadersDeath(t *testing.T) {
	page, err := os.ReadFile("../docs/develop/http.md")
	must(t, err)
	c := startCluster(t, 3)
	url, db := startPostgres(t)
	env := []string{"DATABASE_URL=" + url, c.via(c.leader())}
	commands := string(regexp.MustCompile("(?s)```sh\n(.*?)```").FindSubmatch(page)[1])
	dir, out := inCopyOf(t, "../examples/ruby-worker", c.Endpoint(0),
		"rubocop >&2; mkdir examples; ln -s .. examples/ruby-worker\n"+commands, env...)
	if !strings.HasSuffix(out, "amount 107\n") {
		t.Fatalf("the page's commands printed %q, want amount 107", out)
	}

	const resource = "invoices/B-1042"
	start := func(name string) *worker {
		return startWorker(t, name, env, "ruby", "-I", dir+"/highwater_api/lib", filepath.Join(dir, "worker.rb"), "B-1042")
	}
	first := start("first")
	first.expect("holding token")
	second := start("second")
	eventually(t, "the second worker to queue", func() bool { return c.waiters(resource) == 1 })
	must(t, c.Kill(c.leader()))
	c.outlast(10 * time.Second)
	fmt.Fprintln(first.stdin, 1)
	first.expect("amount 108")

	testkit.Pause(t, first.Process.Pid)
	second.expect("holding token")
	fmt.Fprintln(second.stdin, 2)
	second.expect("amount 110")
	fmt.Fprintln(first.stdin, 1000)
	must(t, first.Process.Signal(syscall.SIGCONT))
	if first.lines.Scan() || first.Wait() == nil {
		t.Errorf("the paused worker printed %q and ended with %v, want a failure", first.lines.Text(), first.ProcessState)
	}
	second.stdin.Close()
	must(t, second.Wait())
	var amount int
	must(t, db.QueryRow("SELECT amount FROM invoices").Scan(&amount))
	if held, err := c.admin.Get(t.Context(), resource); amount != 110 || err == nil {
		t.Errorf("the amount is %d and the lease %+v, want 110 and no lease", amount, held)
	}
}

func TestGeneratedWorkerIsQuotedExactly(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		must(t, err)
		return regexp.MustCompile(`(?m)^ +`).ReplaceAllString(string(text), "")
	}
	source := read("../examples/ruby-worker/lease.rb") + read("../examples/ruby-worker/worker.rb")
	blocks := regexp.MustCompile("(?s)```ruby\n(.*?)```").FindAllStringSubmatch(read("../docs/develop/http.md"), -1)
	if len(blocks) == 0 {
		t.Fatal("http.md has no Ruby")
	}
	for _, block := range blocks {
		if !strings.Contains(source, block[1]) {
			t.Errorf("http.md quotes code that the example lacks:\n%s", block[1])
		}
	}
}
