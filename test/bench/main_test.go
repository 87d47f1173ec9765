package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/bench/system"
	"github.com/highwater/highwater/test/bench/table"
)

var checkout, _ = filepath.Abs("../..")

// command prepares a brief run of scripts/compare, and checks after the test that it left no process or file.
func command(t *testing.T, args string) *exec.Cmd {
	t.Chdir(checkout)
	baseline := testbin.Oldest(t)
	dir, err := os.MkdirTemp("/var/tmp", "compare-test-") // t.TempDir may be on tmpfs
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.Remove(dir); err != nil {
			t.Error(err)
		}
		processes, _ := procfs.AllProcs()
		for _, p := range processes {
			if cwd, _ := p.Cwd(); strings.HasPrefix(cwd, dir) {
				t.Errorf("process %d is still running", p.PID)
			}
		}
	})
	common := []string{"run", "--dir", dir, "--highwater", testbin.Current(t), "--baseline", baseline}
	args = "--repeats 1 --duration 20ms --warm-up 5ms " + args
	cmd := exec.Command("scripts/compare", append(common, strings.Fields(args)...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} // in case the test is killed
	return cmd
}

// expectRows returns the output of a run, which must contain the rows. A # stands for a positive number.
func expectRows(t *testing.T, args string, rows ...string) string {
	output, err := command(t, args).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	for _, row := range rows {
		if !regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(row), "#", "[1-9][0-9,]*")).Match(output) {
			t.Fatalf("no row like %q in\n%s", row, output)
		}
	}
	return string(output)
}

func TestSectionsReportFigures(t *testing.T) {
	expectRows(t, "costs --rows cycle-16", "| acquire + release, 16 clients | # | # | # | # | # |", "% of the CPU time.")
	expectRows(t, "memory --churn 100 --leases 1500 --load-time 50ms --systems baseline",
		"| RSS after 100 leases have ended, MiB | # | # |", "| Restart to ready with 1,500 leases, ms | # | # |")
	expectRows(t, "failover --kills 1 --freezes 1 --nodes 5 --systems highwater,baseline",
		"| Highwater | Baseline | Times shorter than the baseline (range) |", "| 5 nodes, median | # | # |",
		"| 5 nodes, frozen, median | # | # |")
	expectRows(t, "latency --long-round-trips 20ms --freezes 1", "| 20 | # | # | # | ", " | # (#) | ")
}

func TestEverySystemIsMeasuredAndCharted(t *testing.T) {
	output := expectRows(t, "throughput failover --kills 1 --freezes 0 --nodes 3 "+
		"--rows cycle-16,handover-64,renew-64,renew-stream-64,shared-sequence-256",
		"| Operations/s | Highwater, Go client | Highwater, minimal client | etcd | ZooKeeper |",
		"| Failover, ms | Highwater | etcd | ZooKeeper | Times shorter than the best peer (range) |",
		"| 3 nodes, worst | # | # | # |",
		"| Ratio to the best peer, median (range) | Highwater, Go client | Highwater, minimal client |",
		"% (ZooKeeper).",
		"| acquire + release, 16 clients | # | # | # | # |",
		"| contended handover, 64 waiters | # | # | # | # |",
		"| renew, 64 clients | # | # | # | – |",
		"| renew, 64 clients, etcd on open streams | # | # | # | – |",
		"| sequence value, 256 workers on one client | # | – | # | # |")
	chart := exec.Command("scripts/compare", "chart", "/dev/stdin")
	chart.Stdin = strings.NewReader(output)
	if svg, err := chart.CombinedOutput(); err != nil || !strings.Contains(string(svg), ">ZooKeeper</text><rect") ||
		!strings.Contains(string(svg), ">3 nodes, median<") {
		t.Errorf("%v\n%s", err, svg)
	}
}

// With the cores split, no side can use more than its own.
func TestSplitCoresAndALoadBalancerAreMeasured(t *testing.T) {
	const row = "| acquire + release, 64 clients | # | # |"
	output := expectRows(t, "throughput --split-cores --systems go-client,go-balanced --rows cycle-64 --duration 2s",
		"| Cores | nodes on ", "| Operations/s | Highwater, Go client | Highwater, Go client through HAProxy |\n|---|--:|--:|\n"+row)
	figures := func(title string, column int) (first, inParentheses float64) {
		results, err := table.Find(output, title)
		testkit.Must(t, err)
		if n, err := fmt.Sscanf(strings.ReplaceAll(results[1][column], ",", ""), "%g (%g)", &first, &inParentheses); n == 0 {
			t.Fatalf("%s: %v", title, err)
		}
		return first, inParentheses
	}
	const all, busiest = "All nodes' CPU per operation, µs", "CPU time in µs: busiest node (clients)"
	rate, _ := figures(rateTitle, 1)
	nodes, _ := figures(all, 1)
	leader, clients := figures(busiest, 1)
	for side, each := range map[string]float64{"nodes": nodes, "clients": clients} {
		const margin = 1.15 // both factors are rounded
		if used, most := each*rate/1e6, float64((runtime.NumCPU()+1)/2); used == 0 || used > most*margin {
			t.Errorf("the %s use %.2f cores, want at most %v", side, used, most)
		}
	}
	balancedNodes, _ := figures(all, 2)
	balancedLeader, _ := figures(busiest, 2)
	if direct, balanced := leader/nodes, balancedLeader/balancedNodes; balanced >= direct {
		t.Errorf("the busiest node does %.2f of the work behind the balancer, want less than %.2f without", balanced, direct)
	}
}

func TestPythonAndTypeScriptAreMeasured(t *testing.T) {
	expectRows(t, "clients", "| Hold and release, cycles/s | Highwater | ZooKeeper |\n|---|--:|--:|\n"+
		"| Python, 1 thread | # | # |\n| TypeScript, 1 task | # | – |\n| TypeScript, 64 tasks on one client | # | – |",
		"| TypeScript, useFetch: false, 1 task | # | – |", "| TypeScript, useFetch: false, 64 tasks | # | – |")
}

func TestInterruptCleansUp(t *testing.T) {
	cmd := command(t, "throughput --systems highwater --warm-up 5m")
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(stderr); lines.Scan() && !strings.HasPrefix(lines.Text(), "warming up"); {
		t.Log(lines.Text())
	}
	_ = cmd.Process.Signal(os.Interrupt)
	rest, _ := io.ReadAll(stderr)
	if err := cmd.Wait(); err == nil || !strings.Contains(string(rest), "interrupted") {
		t.Errorf("%v\n%s", err, rest)
	}
}

func TestFailuresAreExplained(t *testing.T) {
	for args, want := range map[string]string{
		"--dir /dev/shm":               "fsync does nothing",
		"--zookeeper-jar missing.jar":  "apt-get install zookeeper",
		"costs --highwater /bin/false": "n1 exited",
		"--rows cycle":                 "cycle-16",
		"--nodes 2":                    "--nodes must be",
		"--long-round-trips=-1ms":      "not negative",
		"--repeats 0":                  "--repeats must be positive",
	} {
		if output, err := command(t, args).CombinedOutput(); err == nil || !strings.Contains(string(output), want) {
			t.Errorf("%s: got %v, want %q in\n%s", args, err, want, output)
		}
	}
}

func TestKilledLeaderCountsAsAnElection(t *testing.T) {
	t.Chdir(checkout)
	service := &system.Highwater{Binary: testbin.Current(t), GoClient: true}
	cluster, err := system.Start(t.Context(), service, 3, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	killed, _, err := loseLeader(t.Context(), cluster, (*system.Node).Kill)
	if err != nil {
		t.Fatal(err)
	}
	if err := cluster.Restart(t.Context(), killed); err != nil {
		t.Fatal(err)
	}
	if elections, err := cluster.Elections(t.Context()); err != nil || elections == 0 {
		t.Errorf("got %d elections, %v", elections, err)
	}
}
