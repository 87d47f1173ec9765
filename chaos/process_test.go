package chaos

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

var must = testkit.Must

// soak runs the tests at their full size.
var soak = os.Getenv("HIGHWATER_SOAK") == "1"

// size is full in a soak and small otherwise.
func size(small, full int) int {
	if soak {
		return full
	}
	return small
}

// pace is a client's additional pause between requests. It saves CI the processor time of clients at full speed.
func pace() time.Duration {
	if soak || testkit.Slow {
		return 0
	}
	return 40 * time.Millisecond
}

// longStop bounds a wait for something that never happens. No test passes because of it.
const longStop = 60 * time.Second

var workDir string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "highwater-chaos-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	workDir = dir
	// The tests mostly wait, so the number of cores is a poor default. An explicit -parallel is parsed later.
	_ = flag.Set("test.parallel", "3")
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

var withRaceDetector = sync.OnceValues(func() (string, error) { return build("race", "-race") })

// program returns the binary for the nodes. HIGHWATER_CHAOS_RACE=1 builds it with the race detector.
func program(t testing.TB) string {
	t.Helper()
	if os.Getenv("HIGHWATER_CHAOS_RACE") != "1" {
		return testbin.Current(t)
	}
	path, err := withRaceDetector()
	must(t, err)
	return path
}

// heavy marks a test that -short skips and that runs alone.
func heavy(t *testing.T) {
	t.Helper()
	testkit.SkipIfShort(t, "takes long or requires root")
}

// mostlyWaits is heavy for a test that can share the machine with others.
func mostlyWaits(t *testing.T) {
	t.Helper()
	heavy(t)
	t.Parallel()
}

// newCluster creates a cluster without starting it. At the end of the test, the running nodes must agree. After a
// failure, their logs are printed.
func newCluster(t testing.TB, config ClusterConfig) *Cluster {
	t.Helper()
	config.Dir = t.TempDir()
	if config.Binary == "" {
		config.Binary = program(t)
	}
	config.LogStore = cmp.Or(config.LogStore, os.Getenv("HIGHWATER_LOG_STORE"))
	c, err := NewCluster(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			checkAgreement(t, c)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			for i := range c.Size() {
				t.Logf("log of n%d:\n%s", i+1, testkit.Tail(c.Log(i)))
			}
		}
	})
	return c
}

// startCluster starts a cluster and waits until all nodes are ready.
func startCluster(t testing.TB, config ClusterConfig) *Cluster {
	t.Helper()
	c := newCluster(t, config)
	must(t, c.StartAll())
	awaitReady(t, c, all(c)...)
	return c
}

func all(c *Cluster) []int {
	var nodes []int
	for i := range c.Size() {
		nodes = append(nodes, i)
	}
	return nodes
}

func others(c *Cluster, not int) []int {
	var nodes []int
	for i := range c.Size() {
		if i != not {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

func awaitReady(t testing.TB, c *Cluster, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		testkit.Eventually(t, fmt.Sprintf("n%d to be ready", i+1), func() error {
			if p := c.Process(i); !p.Running() {
				t.Fatalf("n%d has ended with code %d instead of getting ready", i+1, p.ExitCode())
			}
			return c.Ready(t.Context(), i)
		})
	}
}

// awaitLeader waits until a node other than not leads, and returns it.
func awaitLeader(t testing.TB, c *Cluster, not int) int {
	t.Helper()
	leader := -1
	testkit.Until(t, "a leader", func() bool { leader = c.Leader(t.Context()); return leader >= 0 && leader != not })
	return leader
}

// awaitSuccesses waits until n more requests of a history have succeeded.
func awaitSuccesses(t *testing.T, h *History, n int) {
	t.Helper()
	want := h.Succeeded() + n
	testkit.Until(t, fmt.Sprintf("%d more requests to succeed", n), func() bool { return h.Succeeded() >= want })
}

func checkAgreement(t testing.TB, c *Cluster) {
	ctx, cancel := context.WithTimeout(context.Background(), longStop)
	defer cancel()
	if err := c.Agree(ctx); err != nil {
		t.Error(err)
	}
}

// judge checks a history, and saves it to a file if it has violations.
func judge(t *testing.T, h *History, rules Rules) {
	t.Helper()
	records := h.Records()
	outcomes := map[Outcome]int{}
	for i := range records {
		outcomes[records[i].Outcome]++
	}
	t.Logf("%d requests: %v", len(records), outcomes)
	found := Check(records, rules)
	for _, v := range found {
		t.Error(v)
	}
	if len(found) > 0 {
		path := filepath.Join(os.TempDir(), "highwater-history-"+strings.ReplaceAll(t.Name(), "/", "-")+".jsonl")
		must(t, SaveRecords(path, records))
		t.Logf("the history is in %s", path)
	}
}

// eightClients is the load under which nodes are killed, frozen and restarted.
func eightClients(c *Cluster) Load {
	return Load{
		Clients: 8, Endpoints: c.Endpoints, Shared: 4, TTL: 2 * time.Second, Timeout: 3 * time.Second,
		Pause: pace() + time.Duration(size(10, 0))*time.Millisecond,
	}
}

// somethingHappened requires successes of each kind, because an empty history proves nothing.
func somethingHappened(rounds int) Rules {
	return Rules{
		Least: Least{OpAcquire: 20 * rounds, OpRenew: 10 * rounds, OpRelease: 10 * rounds, OpGet: 10 * rounds, OpNext: 20 * rounds},
		Late:  2 * time.Second,
	}
}

// underLoad applies load while during runs, and then until the history has the successes that the rules require.
func underLoad(t *testing.T, load Load, h *History, rules Rules, during func()) {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		load.Run(ctx, h)
	}()
	defer func() {
		stop()
		<-done
	}()
	during()
	testkit.Eventually(t, "enough requests to succeed", func() error {
		for _, v := range Check(h.Records(), Rules{Least: rules.Least}) {
			if v.Invariant == "least" {
				return errors.New(v.Detail)
			}
		}
		return nil
	})
}

// newCaller returns a client whose connections close when the test ends.
func newCaller(t *testing.T, name string, h *History) *Caller {
	c := NewCaller(name, h)
	t.Cleanup(c.Close)
	return c
}

// wantOK fails the test unless a request succeeded.
func wantOK(t *testing.T, r Record) Record {
	t.Helper()
	if r.Outcome != OK {
		t.Fatalf("want ok, got %v", r)
	}
	return r
}

var bothStores = []string{"wal", "bolt"}

// onStores runs a parallel subtest for each log store.
func onStores(t *testing.T, stores []string, test func(t *testing.T, store string)) {
	for _, store := range stores {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			test(t, store)
		})
	}
}

// stop shuts a node down as an upgrade does. It must exit by itself, with code 0.
func stop(t *testing.T, c *Cluster, i int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), longStop)
	defer cancel()
	code, err := c.Stop(ctx, i)
	must(t, err)
	if code != 0 {
		t.Errorf("n%d ended on SIGTERM with code %d", i+1, code)
	}
}
