package chaos

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// next is this program with one more feature level.
var next = sync.OnceValues(func() (string, error) {
	return build("next", "-ldflags=-w -X github.com/highwater/highwater/fsm.further=+")
})

func build(name, flag string) (string, error) {
	path := filepath.Join(workDir, "highwater-"+name)
	return path, output("go", "build", "-buildvcs=false", "-o", path, flag, "../cmd/highwater")
}

func output(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, out)
	}
	return nil
}

// replace shuts a node down as an upgrade does, and starts it with another program.
func replace(t *testing.T, c *Cluster, h *History, i int, binary string) {
	t.Helper()
	awaitSuccesses(t, h, 100)
	stop(t, c, i)
	awaitSuccesses(t, h, 100)
	c.Use(i, binary)
	must(t, c.Start(i))
	awaitReady(t, c, i)
}

type replacement struct {
	node   int
	binary string
}

// This test upgrades a cluster of each supported release node by node, under load. Until the last node is upgraded,
// the feature level stays and any node can be downgraded with the log that it has written.
func TestUpgradeFromEachReleaseKeepsServing(t *testing.T) {
	mostlyWaits(t)
	testbin.EachSupported(t, testUpgrade)
}

func testUpgrade(t *testing.T, old string) {
	c := startCluster(t, ClusterConfig{Binary: old})
	level := view(t, c, 0).FeatureLevel
	h := NewHistory()
	rules := somethingHappened(3)
	holder := newCaller(t, "holder", h)
	held := wantOK(t, holder.Acquire(t.Context(), c.Endpoint(0), "long/held", time.Hour))
	steps := func(prefix string, steps ...replacement) {
		load := eightClients(c)
		load.Prefix = prefix
		underLoad(t, load, h, rules, func() {
			for _, s := range steps {
				replace(t, c, h, s.node, s.binary)
				if got := view(t, c, s.node).FeatureLevel; got != level && prefix != "last/" {
					t.Errorf("the feature level is %d, and was %d", got, level)
				}
			}
			awaitSuccesses(t, h, 200)
		})
	}
	steps("first/", replacement{0, program(t)}, replacement{1, program(t)}, replacement{0, old})
	// Both versions must have applied the entries alike, including their lasting effects.
	wantOK(t, holder.Renew(t.Context(), c.Endpoint(0), "long/held", held.Token, 2*time.Hour))
	wantOK(t, holder.OpenSession(t.Context(), c.Endpoint(0), time.Hour))
	checkAgreement(t, c)
	steps("then/", replacement{2, program(t)})
	// The old version can read the state that the new one sends.
	backup := filepath.Join(t.TempDir(), "backup")
	f, err := os.Create(backup)
	must(t, err)
	must(t, errors.Join(clientOf(t, c, 2).Backup(t.Context(), f, false), f.Close(), output(old, "snapshot", "inspect", backup)))
	steps("last/", replacement{0, program(t)})
	for _, i := range all(c) {
		awaitLevel(t, c, i, fsm.NewestLevel)
	}
	// The upgrade has not made any node look diverged.
	wantOK(t, holder.Acquire(t.Context(), c.Endpoint(0), "after/upgrade", time.Hour))
	awaitReady(t, c, all(c)...)
	if got := wantOK(t, holder.Get(t.Context(), c.Endpoint(0), "long/held")); got.Token != held.Token {
		t.Errorf("the lease had token %d, and has %d", held.Token, got.Token)
	}
	judge(t, h, rules)
}

// This test upgrades to a program with one more feature level. The level rises only when every member runs it.
// After that, an older program is refused with the reason, whether it joins or a member is downgraded.
func TestFeatureLevelRisesOnlyWithEveryMember(t *testing.T) {
	mostlyWaits(t)
	newer, err := next()
	must(t, err)
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	rules := somethingHappened(3)
	level := fsm.NewestLevel
	awaitLevel(t, c, 0, level)
	stays := func() {
		t.Helper()
		if v := view(t, c, 0); v.FeatureLevel != level {
			t.Errorf("the feature level is %d, and was %d: %+v", v.FeatureLevel, level, v)
		}
	}
	underLoad(t, eightClients(c), h, rules, func() {
		replace(t, c, h, 0, newer)
		replace(t, c, h, 1, newer)
		// By the time a node has joined, leaders have checked the members' levels many times.
		late := join(t, c, "n4", program(t))
		awaitVoter(t, c, "n4", true)
		stays()
		replace(t, c, h, 2, newer)
		stays()
		// The level also stays while the last old node is unresponsive.
		late.Signal(t, syscall.SIGKILL)
		awaitVoter(t, c, "n4", false)
		fifth := join(t, c, "n5", newer)
		awaitVoter(t, c, "n5", true)
		stays()
		must(t, clientOf(t, c, 0).RemoveNode(t.Context(), "n4"))
		for i := range c.Size() {
			awaitLevel(t, c, i, level+1)
		}
		must(t, clientOf(t, c, 0).RemoveNode(t.Context(), "n5"))
		fifth.Wait(t)
		awaitSuccesses(t, h, 200)
	})
	wantRefusal := func(code int, log, reason string) {
		t.Helper()
		if code != 1 || !strings.Contains(log, reason) {
			t.Errorf("serve exited with code %d, want 1 and %q in:\n%s", code, reason, lastLines(log, 5))
		}
	}
	sixth := join(t, c, "n6", program(t))
	wantRefusal(sixth.Wait(t), sixth.Output.String(), fmt.Sprintf("supports only level %d", level))
	stop(t, c, 0)
	c.Use(0, program(t))
	must(t, c.Start(0))
	<-c.Process(0).Done()
	wantRefusal(c.Process(0).ExitCode(), c.Log(0), fmt.Sprintf("feature level %d is not supported", level+1))
	// The attempt has done no harm.
	c.Use(0, newer)
	must(t, c.Start(0))
	awaitReady(t, c, 0)
	judge(t, h, rules)
}

func awaitLevel(t *testing.T, c *Cluster, i, level int) {
	t.Helper()
	testkit.Until(t, fmt.Sprintf("feature level %d on n%d", level, i+1), func() bool {
		return view(t, c, i).FeatureLevel == level
	})
}

// awaitVoter waits until n1 sees the member as a voter with the given health.
func awaitVoter(t *testing.T, c *Cluster, id string, healthy bool) {
	t.Helper()
	testkit.Until(t, fmt.Sprintf("%s to be a voter with healthy=%t", id, healthy), func() bool {
		for _, n := range view(t, c, 0).Nodes {
			if n.ID == id {
				return n.Role == "follower" && n.Healthy == healthy
			}
		}
		return false
	})
}

// join starts a node that joins a cluster.
func join(t *testing.T, c *Cluster, id, binary string) *testkit.Process {
	t.Helper()
	cmd := exec.Command(binary, "serve", "--node-id", id, "--data-dir", t.TempDir(), "--http-addr", testkit.FreeAddr(t),
		"--cluster-addr", testkit.FreeAddr(t), "--join", strings.Join(c.Endpoints(), ","))
	cmd.Env = []string{}
	return testkit.Start(t, cmd)
}
