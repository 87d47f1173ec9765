package cluster

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/cluster/internal/raftnet"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/testkit"
)

// TestRandomFaultsBreakNoInvariant is the random search that internal/simulate/README.md describes. As a worker of
// scripts/simulate, it makes one run below the current directory. Otherwise a seed fixes only the mix of a run, because
// the Go runtime is random too.
func TestRandomFaultsBreakNoInvariant(t *testing.T) {
	if text := os.Getenv("HIGHWATER_SEED"); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		with := os.Getenv("HIGHWATER_FAULT")
		if names := faultNames(); with != "" && !slices.Contains(names, with) {
			fmt.Printf("-with: must be one of %s, not %q\n", strings.Join(names, ", "), with)
			return
		}
		cryptotest.SetGlobalRandom(t, seed)
		runSearch(t, seed, with, "run").printExcuses()
		if !t.Failed() {
			fmt.Println("passed", seed)
		}
		return
	}
	mostlyWaits(t)
	for seed := range testkit.ByTier[uint64](t, 1, 1, 5) { // scripts/simulate makes many more
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runSearch(t, seed, "", t.TempDir()) })
	}
}

// mix is what one run draws for itself. Leaving out most faults and workloads makes the others frequent.
type mix struct {
	Nodes         int
	LogStore      LogStore
	SegmentBytes  int
	SnapshotEvery int  // entries, on average
	Rejoin        bool // a removed node rejoins when it starts
	AutoFloor     bool
	Priorities    []int         // of each slot, or nil
	Probation     time.Duration // replaces the constant, so that handovers happen during storms

	Scenario string          // comes before the storms, unless it is empty
	Storms   []time.Duration // the length of each
	Long     bool            // faults, leases and waits outlast the product's timeouts of 5 s
	// CalmSync is how long an fsync takes after each storm, when a quorum must serve.
	CalmSync time.Duration

	Link  memnet.Link   // of every link without a fault
	Write time.Duration // the longest write of a disk without a fault
	// Window limits the entries in flight, so that small bursts fill it. It is 0 unless the links have a delay.
	Window    int
	Faults    []string      // a name that is repeated is more likely
	FaultGap  time.Duration // on average
	FaultTime time.Duration // the longest
	Reactions float64       // the probability that an event provokes a fault
	// Stalls is the probability that a node's first write after an event is slow.
	Stalls map[eventKind]float64

	Clients   int
	Workloads []string
	Think     time.Duration // between a client's requests, on average
	Metadata  int           // bytes in each lease
	Bulk      bool          // one more client sends batches that fill entries
}

func (m mix) has(fault string) bool { return slices.Contains(m.Faults, fault) }

// hasPods reports whether the nodes have names, IP addresses and Services, as in Kubernetes.
func (m mix) hasPods() bool { return m.has("move") || m.has("copy") }

// drawMix returns a random mix. It includes the fault or scenario with, unless that is empty.
func drawMix(r dice, with string) mix {
	m := mix{
		Nodes:         pick(r, 3, 3, 5),
		LogStore:      pick(r, LogStoreWAL, LogStoreWAL, LogStoreWAL, LogStoreBolt),
		SegmentBytes:  pick(r, 8<<10, 64<<10),
		SnapshotEvery: pick(r, 5, 15, 40, 1000),
		Rejoin:        r.chance(0.5),
		FaultGap:      r.between(150*time.Millisecond, time.Second),
		FaultTime:     r.between(500*time.Millisecond, 5*time.Second),
		Reactions:     pick(r, 0, 0.1, 0.3, 0.7),
		Clients:       2 + r.IntN(4),
		Think:         r.between(30*time.Millisecond, 300*time.Millisecond),
		Metadata:      pick(r, 0, 0, 300, 3000),
	}
	// Long storms and slow calms take several times the usual work, so few runs have them.
	if r.chance(0.07) {
		m.Storms = []time.Duration{r.between(8*time.Second, 16*time.Second)}
		// Few faults that last, because the timeouts that these runs must reach restart with each leader.
		m.FaultGap, m.FaultTime = r.between(2*time.Second, 6*time.Second), r.between(6*time.Second, 12*time.Second)
		m.Long, m.Bulk, m.Reactions = true, r.chance(0.4), min(m.Reactions, 0.1)
	} else {
		m.Storms = []time.Duration{r.between(2*time.Second, 5*time.Second), r.between(2*time.Second, 5*time.Second)}
	}
	if r.chance(0.07) {
		m.CalmSync = r.between(40*time.Millisecond, 250*time.Millisecond)
	}
	m.Stalls = map[eventKind]float64{eventCampaign: pick(r, 0, 0, 0.3)} // more would prevent all elections
	for _, kind := range []eventKind{eventElected, eventReturn, eventInstall, eventMembers} {
		m.Stalls[kind] = pick(r, 0, 0.5, 1, 1)
	}
	fast := r.chance(0.4) // some races need one slow step among fast ones
	if !fast && r.chance(0.6) {
		m.Link.Spread = r.between(time.Millisecond, 100*time.Millisecond)
		m.Link.Loss = pick(r, 0, 0, 0.005, 0.03)
	}
	if r.chance(0.3) {
		m.Link.Delay, m.Window = r.between(time.Millisecond, 40*time.Millisecond), pick(r, 2, 3, 3, 5, 5, 8)
		if r.chance(0.1) {
			m.Link.Delay, m.Window = r.between(16*time.Millisecond, 40*time.Millisecond), raftnet.MaxWindow
		}
	}
	if !fast && r.chance(0.6) {
		m.Link.Rate = pick(r, 20<<10, 100<<10, 1<<20)
	}
	if !fast && r.chance(0.6) {
		m.Write = r.between(5*time.Millisecond, maxWrite)
	}
	if m.Window > 0 && r.chance(0.8) { // a slower disk would shrink the window
		m.Write = min(m.Write, m.Link.Delay/time.Duration(m.Window))
	}
	for len(m.Faults) == 0 {
		for _, f := range searchFaults {
			for range pick(r, 1, 1, 3) {
				if r.chance(f.share) {
					m.Faults = append(m.Faults, f.name)
				}
			}
		}
	}
	if c := drawScenario(r, with); c.name != "" {
		m.Scenario, m.Storms, with = c.name, m.Storms[1:pick(r, 1, len(m.Storms))], c.fault
	}
	if with == "rollback" && r.chance(0.25) {
		m.Faults = append(m.Faults, "wrong-clock")
	}
	if with != "" {
		m.Faults = slices.DeleteFunc(m.Faults, func(f string) bool { return slices.Contains(excludes[f], with) })
		m.Faults = append(m.Faults, slices.Repeat([]string{with}, 1+len(m.Faults)/4)...)
	}
	for _, name := range []string{"rollback", "diverge", "wrong-clock"} {
		if m.has(name) {
			m.Faults = slices.DeleteFunc(m.Faults, func(f string) bool { return slices.Contains(excludes[name], f) })
		}
	}
	m.AutoFloor = m.has("rollback") || m.has("wrong-clock") || r.chance(0.3)
	for len(m.Workloads) == 0 {
		for _, w := range searchWorkloads {
			if r.chance(0.5) {
				m.Workloads = append(m.Workloads, w.name)
			}
		}
	}
	if r.chance(0.25) || m.Scenario == "interrupted-handover" {
		for range m.Nodes + spareSlots {
			m.Priorities = append(m.Priorities, r.IntN(3))
		}
		m.Priorities[r.IntN(m.Nodes)], m.Probation = 3, r.between(200*time.Millisecond, time.Second)
	}
	return m
}

// dice belong to one goroutine.
type dice struct{ *rand.Rand }

func (r dice) fork() dice { return dice{rand.New(rand.NewPCG(r.Uint64(), 0))} }

func (r dice) chance(p float64) bool { return r.Float64() < p }

// between returns a duration whose every order of magnitude is equally likely.
func (r dice) between(least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), r.Float64()))
}

func pick[T any](r dice, from ...T) T { return from[r.IntN(len(from))] }

// search is one run: storms of faults, each followed by a check that a quorum serves.
type search struct {
	*testCluster
	*evidence
	mix
	dice       dice // of the goroutine that runs the test
	invariants invariants
	ledger     *ledger
	clocks     wallClocks
	addresses  addressPool
	slots      []*slot
	events     chan event
	trap       atomic.Pointer[trap]
	victim     string // see strikeDown
	repairs    []repair
	tenures    tenures
	corruption atomic.Pointer[corruption] // nil until a state is made wrong
	bursts     int
	copies     int
	rollbacks  int
	rolledBack atomic.Int64 // when a volume first went back, or 0

	ctx        context.Context // done when the run ends
	goroutines sync.WaitGroup
}

func runSearch(t *testing.T, seed uint64, with, dir string) *search {
	s := &search{evidence: newEvidence(t, dir), dice: dice{rand.New(rand.NewPCG(seed, 0))}}
	simulate(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		s.ctx, s.events, s.mix = ctx, make(chan event, 4), drawMix(s.dice, with)
		s.note("seed %d: %+v", seed, s.mix)
		s.configure(t)
		defer s.finish(cancel)
		if !s.converges() {
			return
		}
		if s.has("dns") || s.hasPods() {
			for _, n := range s.running() {
				s.eventually("the addresses are stored", func() bool {
					return len(storage.ReadNote[map[string]string](n.store, storage.NoteLastIPs)) == s.Nodes-1
				})
			}
		}
		s.startLoad()
		if s.Scenario != "" {
			s.play()
			if !s.quorumServes() {
				return
			}
		}
		for _, length := range s.Storms {
			s.storm(length)
			if !s.quorumServes() {
				return
			}
		}
		s.repairAll()
		if s.converges() {
			s.checkWarnings()
			s.checkPriorities()
		}
		if s.hasPods() {
			s.checkAddresses()
		}
	})
	s.checkHistory()
	return s
}

// finish ends the clients and stops all nodes.
func (s *search) finish(cancel context.CancelFunc) {
	cancel()
	s.repairAll()
	s.goroutines.Wait()
	s.stopAll()
}
