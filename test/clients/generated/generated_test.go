//go:build slow

// Package generated gives the OpenAPI description to other projects' tools, which the script install installs.
package generated

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/internal/pgtest"
)

const generators = "/var/cache/highwater/generators"

var must = testkit.Must

// inCopyOf runs a script in a copy of a directory, beside the description that a node serves, and returns its output.
func inCopyOf(t *testing.T, source, node, script string, env ...string) (dir, output string) {
	t.Helper()
	dir = t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(source)))
	prelude := `cd "$0"; curl -fsSO "$NODE/openapi.yaml"; PATH=$PATH:$TOOLS/python/bin:$TOOLS/node_modules/.bin
		openapi-generator-cli() { java -XX:TieredStopAtLevel=1 -jar "$TOOLS/openapi-generator-cli.jar" "$@" > generator.log; }
		`
	env = append(env, "NODE="+node, "TOOLS="+generators, "LC_ALL=C.UTF-8")
	return dir, testbin.Run(t, env, "bash", "-euc", prelude+script, dir)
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
			_, got := inCopyOf(t, language, clustertest.Single(t), script, "NAME="+name)
			if want := strings.ReplaceAll(transcript, "NAME", name); strings.ToLower(got) != want {
				t.Errorf("the client printed\n%s\nwant\n%s", got, want)
			}
		})
	}
}

func TestGeneratedRequestsMatchTheDescription(t *testing.T) {
	node := clustertest.Single(t, "--max-wait", "1s")
	inCopyOf(t, "checks", node, `
		REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true redocly lint openapi.yaml >&2
		schemathesis run openapi.yaml --url "$NODE" >&2`)
}

// This test follows docs/develop/http.md.
func TestGeneratedWorkerSurvivesTheLeadersDeath(t *testing.T) {
	c, server := clustertest.Start(t, clustertest.Config{}), pgtest.Start(t)
	admin, leader := c.Client(), c.AwaitLeader()
	leaderFirst := slices.Concat(c.Endpoints()[leader:], c.Endpoints()[:leader])
	env := []string{"DATABASE_URL=" + server.TCPURL("postgres"), "HIGHWATER_ENDPOINTS=" + strings.Join(leaderFirst, ",")}
	commands := testkit.Blocks(t, "docs/develop/http.md", "sh")[0].Text
	dir, out := inCopyOf(t, testkit.Path("examples/ruby-worker"), c.Endpoint(0),
		"rubocop >&2; mkdir examples; ln -s .. examples/ruby-worker\n"+commands, env...)
	if !strings.HasSuffix(out, "amount 107\n") {
		t.Fatalf("the page's commands printed %q, want amount 107", out)
	}

	const resource = "invoices/B-1042"
	start := func() (*testkit.Process, io.WriteCloser) {
		cmd := testbin.Command(t, env, "ruby", "-I", dir+"/highwater_api/lib", filepath.Join(dir, "worker.rb"), "B-1042")
		stdin, err := cmd.StdinPipe()
		must(t, err)
		return testkit.Start(t, testkit.Pausable(cmd)), stdin
	}
	first, toFirst := start()
	first.AwaitOutput(t, "holding token", 1)
	second, toSecond := start()
	clustertest.AwaitWaiters(t, admin, resource, 1)
	must(t, c.Kill(c.AwaitLeader()))
	for range 2 { // The second grant shows that a lease without renewals would have expired.
		_, err := admin.Acquire(t.Context(),
			lease.AcquireRequest{Resource: "unrenewed", Holder: "test", TTL: 10 * time.Second, Wait: testkit.Patience})
		must(t, err)
	}
	fmt.Fprintln(toFirst, 1)
	first.AwaitOutput(t, "amount 108", 1)

	testkit.Pause(t, first.Cmd.Process.Pid)
	second.AwaitOutput(t, "holding token", 1)
	fmt.Fprintln(toSecond, 2)
	second.AwaitOutput(t, "amount 110", 1)
	fmt.Fprintln(toFirst, 1000)
	first.Signal(t, syscall.SIGCONT)
	if code := first.Wait(t); code == 0 || strings.Contains(first.Output.String(), "amount 1110") {
		t.Errorf("the paused worker exited with %d, want a failure and no new amount", code)
	}
	toSecond.Close()
	if code := second.Wait(t); code != 0 {
		t.Errorf("the second worker exited with %d, want 0", code)
	}
	var amount int
	must(t, server.Open(t, "postgres", "postgres").QueryRow("SELECT amount FROM invoices").Scan(&amount))
	if held, err := admin.Get(t.Context(), resource); amount != 110 || err == nil {
		t.Errorf("the amount is %d and the lease %+v, want 110 and no lease", amount, held)
	}
}
