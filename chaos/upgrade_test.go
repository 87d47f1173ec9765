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
	"github.com/highwater/highwater/internal/freeport"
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

// This test upgrades a cluster of each release node by node, under load. Until the last node is upgraded, the
// feature level stays and any node can be downgraded with the log that it has written.
func TestUpgradeFromEachReleaseKeepsServing(t *testing.T) {
	slowParallel(t)
	testbin.EachRelease(t, testUpgrade)
}

func testUpgrade(t *testing.T, _, old string) {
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
		eventually(t, "the feature level rises", func() error {
			if got := view(t, c, i).FeatureLevel; got != fsm.NewestLevel {
				return fmt.Errorf("it is %d", got)
			}
			return nil
		})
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
	slowParallel(t)
	newer, err := next()
	must(t, err)
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	rules := somethingHappened(3)
	level := fsm.NewestLevel
	eventually(t, "the new cluster reaches its feature level", func() error {
		if got := view(t, c, 0).FeatureLevel; got != level {
			return fmt.Errorf("it is %d", got)
		}
		return nil
	})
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
		late, _ := join(t, c, "n4", program(t))
		eventually(t, "n4 votes", voter(t, c, "n4", true))
		stays()
		replace(t, c, h, 2, newer)
		stays()
		// The level also stays while the last old node is unresponsive.
		must(t, late.Signal(syscall.SIGKILL))
		eventually(t, "n4 is missed", voter(t, c, "n4", false))
		fifth, _ := join(t, c, "n5", newer)
		eventually(t, "n5 votes", voter(t, c, "n5", true))
		stays()
		must(t, clientOf(t, c, 0).RemoveNode(t.Context(), "n4"))
		for i := range c.Size() {
			eventually(t, "the feature level rises", func() error {
				if got := view(t, c, i).FeatureLevel; got != level+1 {
					return fmt.Errorf("it is %d", got)
				}
				return nil
			})
		}
		must(t, clientOf(t, c, 0).RemoveNode(t.Context(), "n5"))
		<-fifth.Done()
		awaitSuccesses(t, h, 200)
	})
	ends := func(p *Process, log func() string, reason string) {
		t.Helper()
		<-p.Done()
		if p.ExitCode() != 1 || !strings.Contains(log(), reason) {
			t.Errorf("code %d, without %q:\n%s", p.ExitCode(), reason, lastLines(log(), 5))
		}
	}
	p, log := join(t, c, "n6", program(t))
	ends(p, log, fmt.Sprintf("supports only level %d", level))
	stop(t, c, 0)
	c.Use(0, program(t))
	must(t, c.Start(0))
	ends(c.Process(0), func() string { return c.Log(0) }, fmt.Sprintf("feature level %d is not supported", level+1))
	// The attempt has done no harm.
	c.Use(0, newer)
	must(t, c.Start(0))
	awaitReady(t, c, 0)
	judge(t, h, rules)
}

// voter returns a condition: n1 sees the member as a voter with the given health.
func voter(t *testing.T, c *Cluster, id string, healthy bool) func() error {
	return func() error {
		for _, n := range view(t, c, 0).Nodes {
			if n.ID == id && n.Role == "follower" && n.Healthy == healthy {
				return nil
			}
		}
		return errors.New("not yet")
	}
}

// join starts a node that joins a cluster, and returns its output.
func join(t *testing.T, c *Cluster, id, binary string) (*Process, func() string) {
	t.Helper()
	ports, err := freeport.Pick(2)
	must(t, err)
	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	p, err := StartProcess(binary, log, "serve", "--node-id", id, "--data-dir", filepath.Join(dir, id), "--http-addr", fmt.Sprint("127.0.0.1:", ports[0]),
		"--cluster-addr", fmt.Sprint("127.0.0.1:", ports[1]), "--join", strings.Join(c.Endpoints(), ","))
	must(t, err)
	t.Cleanup(func() {
		must(t, p.Signal(syscall.SIGKILL))
		<-p.Done()
	})
	return p, func() string {
		b, err := os.ReadFile(log)
		must(t, err)
		return string(b)
	}
}
