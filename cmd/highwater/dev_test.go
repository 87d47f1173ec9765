package main

import (
	"context"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// The example commands that dev prints work unchanged, as described. Ctrl-C stops it and leaves nothing behind.
func TestDevTranscriptWorksAsPrinted(t *testing.T) {
	t.Parallel()
	p := start(t, "dev", "--port", "0")
	var text string
	p.Await(t, "the examples", func() bool {
		text = p.Output.String()
		return strings.Contains(text, "acquire invoices/42\n")
	})
	printed := strings.Split(text, "\n")
	commands := indented(printed[:indexOf(t, printed, "These nodes share one process")])
	// Without -f, curl exits with 0 even after a refusal.
	got, err := exec.Command("sh", "-e", "-c", strings.Join(commands, "\necho\n")).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, got)
	}
	rest := string(got)
	for _, want := range []string{
		`"holder":"worker-A","token":\d{14,15},"ttl_ms":60000`, // worker-A acquires
		`lease-held.*"current_token":\d{14,15}`,                // worker-B does not
		`{"released":true}`,                                    // worker-A releases
		`"holder":"worker-B","token":\d{14,15},"ttl_ms":5000`,  // worker-B acquires
		`lease-lost.*"status":410`,                             // worker-A wakes up
		`acquired invoices/43 as worker-A`,
		`invoices/43 +\d{14,15} +worker-A`,
		`token \d{14,15}: current, invoices/43`,
		`released invoices/43`,
		`(\d{14,15}\n){3}`,
		`node n1, leader n[123]`,
	} {
		at := regexp.MustCompile(want).FindStringIndex(rest)
		if at == nil {
			t.Fatalf("after what was found before, no match for %s in:\n%s\nall of it:\n%s", want, rest, got)
		}
		rest = rest[at[1]:]
	}

	data := regexp.MustCompile(`Data: (\S+) \(removed on exit\)`).FindStringSubmatch(text)
	if data == nil {
		t.Fatal("the data directory is not named")
	}
	p.Signal(t, syscall.SIGINT)
	if code := p.Wait(t); code != exitDone {
		t.Errorf("exit code %d, want %d", code, exitDone)
	}
	if _, err := os.Stat(data[1]); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s is left behind", data[1])
	}
	if strings.Contains(p.Output.String(), "[ERROR]") {
		t.Error("it ends with errors")
	}

	// The second part runs separate processes, on the ports that are free again.
	dir := t.TempDir()
	var serves []*testkit.Process
	rest2 := indented(printed[indexOf(t, printed, "These nodes share one process"):])
	for _, line := range rest2 {
		args := strings.Fields(line)
		if args[1] != "serve" {
			continue
		}
		if args[len(args)-1] != "&" {
			t.Fatalf("a serve in the foreground: %s", line)
		}
		serves = append(serves, startIn(t, dir, args[0], args[1:len(args)-1]...))
	}
	if len(serves) != 3 {
		t.Fatalf("%d serve commands", len(serves))
	}
	export := commands[indexOf(t, commands, "export ")]
	eventuallyRuns := func(line string) string {
		var out []byte
		serves[0].Await(t, line, func() bool {
			out, err = exec.Command("sh", "-e", "-c", export+"\n"+line).Output()
			return err == nil
		})
		return string(out)
	}
	eventuallyRuns(rest2[len(rest2)-2])
	if token := eventuallyRuns(rest2[len(rest2)-1]); !regexp.MustCompile(`^[0-9]{10,}\n$`).MatchString(token) {
		t.Errorf("acquire printed %q, want one token above the automatic floor", token)
	}
}

// With --data-dir, the cluster survives a restart, and its transcript continues from its last token.
func TestDevKeepsData(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	for _, want := range []string{`"token":1,`, `"token":2,`} {
		var text strings.Builder
		cluster, err := server.Dev{Nodes: 1, DataDir: dir, LogLevel: "error"}.Start(t.Context(), t.Output())
		must(t, err)
		printTranscript(&text, cluster)
		if strings.Contains(text.String(), "removed on exit") {
			t.Errorf("the transcript calls the data temporary:\n%s", text.String())
		}
		out, err := exec.Command("sh", "-c", indented(strings.Split(text.String(), "\n"))[0]).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("the first example returned %v and printed %s, want %s", err, out, want)
		}
		if err := cluster.Close(); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "n1")); err != nil {
		t.Error(err)
	}
}

func TestDevTokensIncreaseAcrossRunsAndStayBelowARealClusters(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Parallel()
	last := lease.Token(math.MaxInt32)
	oldestFloor := lease.AutoFloor(time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).Unix())
	for range 2 {
		p := start(t, "dev", "--port=0", "--nodes=1", "--json")
		var url string
		p.Await(t, "the summary", func() bool {
			url = regexp.MustCompile(`http://[\d.:]+`).FindString(p.Output.String())
			return strings.HasSuffix(p.Output.String(), "}\n")
		})
		c, err := client.New(client.Config{Endpoints: []string{url}})
		must(t, err)
		grant, err := c.Acquire(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "h"})
		c.Close()
		if err != nil || grant.Token <= last || grant.Token >= oldestFloor {
			t.Fatalf("Acquire returned the token %d and %v, want a token between %d and %d", grant.Token, err, last, oldestFloor)
		}
		last = grant.Token
		p.Signal(t, syscall.SIGINT)
		p.Wait(t)
	}
}

// indented returns the commands of a transcript.
func indented(lines []string) (commands []string) {
	for _, line := range lines {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			commands = append(commands, command)
		}
	}
	return commands
}

func indexOf(t *testing.T, lines []string, prefix string) int {
	t.Helper()
	for i, line := range lines {
		if strings.HasPrefix(line, prefix) {
			return i
		}
	}
	t.Fatalf("no line begins with %q", prefix)
	return -1
}

// "go run" deletes its binary when it exits, so the transcript must not name it.
func TestTranscriptKnowsGoRun(t *testing.T) {
	for path, want := range map[string]bool{
		"/tmp/go-build268997251/b001/exe/highwater": true,
		"/usr/local/bin/highwater":                  false,
		"./highwater":                               false,
		"exe/highwater":                             false,
		"highwater":                                 false,
	} {
		if got := madeByGoRun(path); got != want {
			t.Errorf("madeByGoRun(%q) = %t", path, got)
		}
	}
}

// cancelOnLog cancels a context when a log line contains text.
type cancelOnLog struct {
	text   string
	cancel context.CancelFunc
}

func (c cancelOnLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), c.text) {
		c.cancel()
	}
	return len(line), nil
}

func TestDevStopsCleanlyBeforeItIsReady(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	logs := cancelOnLog{"starting election", cancel}
	code := run(ctx, []string{"dev", "--port=0", "--log-level=warn"}, logs, logs)
	if code != exitDone || ctx.Err() != context.Canceled {
		t.Errorf("exit code %d, context %v", code, ctx.Err())
	}
}

func TestDevHostOpensOnlyTheAPIPorts(t *testing.T) {
	t.Parallel()
	expect(t, exitUsage, "without a port", "dev", "--host=0.0.0.0:8400")
	for host, warns := range map[string]bool{"127.0.0.2": false, "0.0.0.0": true} {
		p := start(t, "dev", "--port=0", "--nodes=2", "--host", host)
		p.Await(t, "the examples", func() bool { return strings.Contains(p.Output.String(), "acquire invoices/42\n") })
		text := p.Output.String()
		if got := strings.Contains(text, "warning: there are no API keys"); got != warns {
			t.Errorf("dev --host %s warns: %t, want %t", host, got, warns)
		}
		ports := regexp.MustCompile(`--http-addr 127.0.0.\d:(\d+) --cluster-addr (127.0.0.1:\d+)`).FindStringSubmatch(text)
		if ports == nil {
			t.Fatalf("dev --host %s printed no addresses on loopback:\n%s", host, text)
		}
		expect(t, exitDone, ports[2], "node", "list", "--endpoints=http://127.0.0.2:"+ports[1])
	}
}
