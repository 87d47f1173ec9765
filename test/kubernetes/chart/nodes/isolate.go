package nodes

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/highwater/highwater/internal/testkit"
)

// isolated is the variable that test/kubernetes/testbed/isolate sets for its command.
const isolated = "HIGHWATER_ISOLATED"

// OneThread is for the environment of Kubernetes's programs. They are many and mostly idle, and would spend much of
// their CPU time on waking further threads.
const OneThread = "GOMAXPROCS=1"

var clusters = flag.Int("clusters", 3, "the number of tests that run at once, each on a cluster of its own")

// Isolate runs each test in a process of its own under test/kubernetes/testbed/isolate, and returns only in those processes. So
// the tests have no route out, and no pod, mount, cgroup or temporary file outlives them. They mostly wait, so several
// run at once, beginning with those named in longest.
//
// Call it first in TestMain. prepare runs once beforehand, for work that needs the machine's network. It can leave files
// in dir, which becomes [os.TempDir].
func Isolate(prepare func(dir string) error, longest ...string) {
	flag.Parse()
	if os.Getenv(isolated) != "" || flag.Lookup("test.list").Value.String() != "" {
		return
	}
	if *clusters < 1 {
		log.Fatal("-clusters must be at least 1")
	}
	patterns, err := chosenTests(longest)
	if err != nil {
		log.Fatal(err)
	} else if len(patterns) == 0 {
		return // for m.Run to report
	}
	dir, err := os.MkdirTemp("", "highwater-kubetest-")
	if err != nil {
		log.Fatal(err)
	}
	if err = prepare(dir); err == nil {
		err = runTests(patterns, dir)
	}
	os.RemoveAll(dir)
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// chosenTests returns a value of -test.run for each test that the flag selects.
func chosenTests(longest []string) (patterns []string, err error) {
	tests, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	list, err := exec.Command(os.Args[0], "-test.list="+cmp.Or(tests, ".")).Output()
	names := strings.Fields(string(list))
	rank := func(name string) int { return slices.Index(append(slices.Clip(longest), name), name) }
	slices.SortStableFunc(names, func(a, b string) int { return rank(a) - rank(b) })
	for _, name := range names {
		patterns = append(patterns, strings.TrimSuffix("^"+name+"$/"+subtests, "/"))
	}
	return patterns, err
}

// runTests prints each test's output in one piece, or at once if no other runs. It returns the first failure.
func runTests(patterns []string, dir string) (failure error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var running sync.WaitGroup
	var reporting sync.Mutex
	slots := make(chan struct{}, min(*clusters, len(patterns)))
	for _, pattern := range patterns {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			var output bytes.Buffer
			cmd := isolatedTest(ctx, pattern, dir)
			cmd.Stdout, cmd.Stderr = &output, &output
			if cap(slots) == 1 {
				cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
			}
			err := cmd.Run()
			reporting.Lock()
			defer reporting.Unlock()
			_, printErr := output.WriteTo(os.Stdout)
			failure = cmp.Or(failure, err, printErr)
		})
	}
	running.Wait()
	return failure
}

func isolatedTest(ctx context.Context, pattern, dir string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, testkit.Path("test/kubernetes/testbed/isolate"), append(slices.Clip(os.Args), "-test.run="+pattern)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+dir, OneThread)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it removes its cgroups
	return cmd
}
