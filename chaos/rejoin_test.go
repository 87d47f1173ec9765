package chaos

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// Under load, one member loses its disk and another's log is corrupted. Each exits with the recovery steps in its last
// line. The test follows them literally, and the node votes again.
func TestFailedNodeRejoinsByItsOwnHint(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, ClusterConfig{LogStore: "wal"})
	h := NewHistory()
	rules := somethingHappened(3)
	held := wantOK(t, newCaller(t, "holder", h).Acquire(t.Context(), c.Endpoint(0), "long/held", time.Hour))
	clusterID := view(t, c, 0).ClusterID
	underLoad(t, eightClients(c), h, rules, func() {
		for _, trouble := range []struct {
			what string
			node int
			make func(node int) error
		}{
			{"its disk is empty", 1, c.Wipe},
			{"its log is damaged", 2, func(i int) error { return corruptLog(c, i) }},
			{"its disk is empty again, and it has --join now", 1, c.Wipe},
		} {
			awaitSuccesses(t, h, 100)
			i := trouble.node
			must(t, errors.Join(c.Kill(i), trouble.make(i), c.Start(i)))
			<-c.Process(i).Done()
			says := lastLines(c.Log(i), 2)
			t.Logf("%s: %s", trouble.what, says)
			if code := c.Process(i).ExitCode(); code != 1 {
				t.Errorf("it ended with code %d", code)
			}
			follow(t, c, i, says)
			awaitReady(t, c, i)
			testkit.Eventually(t, "all nodes to vote", func() error { return c.Whole(t.Context()) })
		}
		awaitSuccesses(t, h, 100)
	})
	if got := view(t, c, 1).ClusterID; got != clusterID {
		t.Errorf("the cluster was %s and is %s", clusterID, got)
	}
	if got := wantOK(t, newCaller(t, "reader", h).Get(t.Context(), c.Endpoint(1), "long/held")); got.Token != held.Token {
		t.Errorf("the lease had token %d, and has %d", held.Token, got.Token)
	}
	judge(t, h, rules)
}

// corruptLog changes some bytes in the middle of a stopped node's log.
func corruptLog(c *Cluster, i int) error {
	files, err := filepath.Glob(filepath.Join(c.DataDir(i), "wal", "*.wal"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("no log in %s: %w", c.DataDir(i), err)
	}
	b, err := os.ReadFile(files[0])
	if err != nil {
		return err
	}
	middle := len(strings.TrimRight(string(b), "\x00")) / 2
	for k := range 64 {
		b[middle+k] ^= 0xff
	}
	return os.WriteFile(files[0], b, 0o600)
}

// follow carries out the steps that a node has printed, and nothing else.
func follow(t *testing.T, c *Cluster, i int, says string) {
	t.Helper()
	steps := regexp.MustCompile(`remove (?:node )?(\w+)(?: from the cluster)?(?: if it is still listed there)?(, empty (?:its data directory|` + regexp.QuoteMeta(c.DataDir(i)) + `))?,(?: and| then) start it with --join(?:;|$)`).FindStringSubmatch(says)
	if steps == nil {
		steps = regexp.MustCompile(`run highwater node remove (\w+)() so that the new node can --join`).FindStringSubmatch(says)
	}
	if steps == nil {
		t.Fatalf("it does not say what to do: %s", says)
	}
	var at []string
	for _, k := range others(c, i) {
		at = append(at, c.Endpoint(k))
	}
	testkit.Run(t, exec.Command(program(t), "node", "remove", steps[1], "--endpoints", strings.Join(at, ",")))
	if steps[2] != "" {
		must(t, c.Wipe(i))
	}
	c.Joins(i)
	must(t, c.Start(i))
}
