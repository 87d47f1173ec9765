package apply

// The files sim_*_test.go run the real planner and executor, with a real directory, against a model of the machines and
// the cluster, in simulated time. A seed picks the cluster, the requests and the faults. sim_rules_test.go has the rules.
// sim_kubernetes*_test.go put pods and claims in place of the machines, for package kubernetes.

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/internal/testkit"
)

// defaultSeeds are enough for each of simChanges, simMistakes and simDisasters to occur.
const defaultSeeds = 48

// simChanges are the beginnings of all that a run can do to a machine or a cluster.
var simChanges = []string{
	"copies to", "install", "enable", "disable", "start", "stop", "restart", "removes",
	"records the recovery", "recovers", "restores", "sets aside", "finishes the recovery", "resumes",
}

var (
	firstSeed = flag.Uint64("apply-seed", 1, "the first seed of the simulation")
	seedCount = flag.Uint64("apply-seeds", defaultSeeds, "how many seeds to simulate; a single one prints its events")
)

func TestSimulation(t *testing.T) {
	failures, events := 0, []string(nil)
	for seed := *firstSeed; seed < *firstSeed+*seedCount && failures < 20; seed++ {
		s := simulate(t, seed, func(s *sim) { s.liveRandomly(seed) })
		if *seedCount == defaultSeeds {
			events = append(events, s.events...)
		}
		if *seedCount == 1 {
			t.Logf("the events:\n%s", strings.Join(s.events, "\n"))
		}
		if s.violation != "" {
			failures++
			t.Errorf("seed %d: %s\nreplay it with -apply-seed %[1]d -apply-seeds 1", seed, s.violation)
		}
		if (seed-*firstSeed+1)%1000 == 0 {
			t.Logf("seeds %d to %d are done", *firstSeed, seed)
		}
	}
	if *firstSeed != 1 || *seedCount != defaultSeeds {
		return
	}
	all := strings.Join(events, "\n")
	for _, change := range simChanges {
		if !strings.Contains(all, ": "+change) {
			t.Errorf("no default seed has a run that makes the change %q", change)
		}
	}
}

// sim is one simulated world.
type sim struct {
	t    *testing.T
	root string // has the directory, the packages and scratch files
	dir  string

	// mu guards the rest while a run is in progress. The steps occur at distinct times, so their order is repeatable.
	mu          sync.Mutex
	random      *rand.Rand
	began       time.Time
	machines    []*simMachine
	abandoned   []*simMachine // which nodes have moved away from
	*simCluster               // the newest of clusters
	clusters    []*simCluster
	digests     map[string]string // by the content of the auth file
	// tellsOldNodes means that a node of a replaced cluster exits once it reaches the new one.
	tellsOldNodes bool
	simLedger
	kube                *simSet // nil unless the machines are pods
	lastFault, pausedAt time.Time

	runs      int
	running   []*simRun      // and those that have ended since the cluster last settled
	shared    bool           // a second operator has used the directory since then
	rotation  string         // the last step that the operator has asked for
	others    sync.WaitGroup // the runs of a second operator
	revoked   []string       // the names of API keys
	harmed    bool           // the directory has a setting that breaks a node
	settled   bool           // the last run exited with 0, without faults
	release   *simRelease    // the package that the operator has at hand
	events    []string
	violation string // the first
}

func simulate(t *testing.T, seed uint64, live func(*sim)) *sim {
	root, err := os.MkdirTemp(scratchDir(), "apply-sim-")
	testkit.Must(t, err)
	defer os.RemoveAll(root)
	s := &sim{root: root, dir: filepath.Join(root, "cluster"), random: rand.New(rand.NewPCG(seed, 0)), release: currentRelease, simCluster: new(simCluster)}
	synctest.Test(t, func(t *testing.T) {
		s.t, s.began = t, time.Now()
		defer s.others.Wait()
		live(s)
	})
	return s
}

// scratchDir prefers memory, because a run syncs each file that it writes.
func scratchDir() string {
	if _, err := os.Stat("/dev/shm"); err == nil {
		return "/dev/shm"
	}
	return ""
}

func (s *sim) note(format string, args ...any) {
	s.events = append(s.events, fmt.Sprintf("%9.3f ", time.Since(s.began).Seconds())+fmt.Sprintf(format, args...))
}

func (s *sim) violate(format string, args ...any) {
	s.note("VIOLATION: "+format, args...)
	if s.violation == "" {
		s.violation = fmt.Sprintf(format, args...)
	}
}

// now changes or reads the world, once that has caught up with the clock.
func (s *sim) now(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advance()
	do()
	s.advance()
}

// step is a message between a run and the world. It takes some time, after which a fault can strike.
func (r *simRun) step(ctx context.Context, takes time.Duration, do func()) error {
	if err := nodeapi.Sleep(ctx, takes+time.Duration(r.number)*time.Nanosecond); err != nil {
		return err
	}
	r.now(func() {
		r.strike()
		r.advance()
		if ctx.Err() == nil {
			do()
		}
	})
	return ctx.Err()
}

// pass lets time pass, in steps that are short enough for the cluster to react.
func (s *sim) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(time.Second + time.Microsecond)
		s.now(func() {})
	}
}

func (s *sim) chance(percent int) bool { return s.random.IntN(100) < percent }

func oneOf[T any](s *sim, all ...T) T { return all[s.random.IntN(len(all))] }
