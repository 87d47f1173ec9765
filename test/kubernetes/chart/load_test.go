//go:build kubernetes

package chart

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/chaos"
	"github.com/highwater/highwater/internal/testkit"
)

// start runs a client in the background.
func start(t *testing.T, cmd *exec.Cmd) *testkit.Process {
	cmd.WaitDelay = time.Second
	return testkit.Start(t, cmd)
}

func awaitExit(t *testing.T, p *testkit.Process, want int) {
	t.Helper()
	if code := p.Wait(t); code != want {
		t.Fatalf("%s exited with %d, want %d", p.Cmd, code, want)
	}
}

// holder is highwater lock, which renews a lease. Without flags, that has the default TTL.
type holder struct {
	*testkit.Process
	holding string // its command runs while this file exists, and touches it each second
}

var holders atomic.Int64

func (c *cluster) hold(t *testing.T, flags ...string) holder {
	t.Helper()
	file := filepath.Join(t.TempDir(), "holding")
	job := []string{"--", "sh", "-c", `touch "$1"; while [ -e "$1" ]; do sleep 1; touch -c "$1"; done`, "sh", file}
	h := holder{start(t, c.highwater(slices.Concat([]string{"lock", fmt.Sprintf("held/%d", holders.Add(1))}, flags, job)...)), file}
	testkit.Within(t, patience, "the holder", func() error {
		_, err := os.Stat(file)
		return err
	})
	return h
}

// kept fails the test if the lease was ever lost.
func (h holder) kept(t *testing.T) {
	t.Helper()
	file, err := os.Stat(h.holding)
	must(t, err)
	t.Logf("the holder last worked at %s", file.ModTime().Format(time.TimeOnly))
	must(t, os.Remove(h.holding))
	awaitExit(t, h.Process, 0)
}

// lost waits until the holder has noticed the loss of its lease.
func (h holder) lost(t *testing.T) {
	t.Helper()
	awaitExit(t, h.Process, 76)
}

// chaos starts the workload of highwater chaos, and returns a function that stops it and checks its history. Its clients
// pause ten times longer than that command's, whose requests would cost more CPU time than the rest of the cluster.
func (c *cluster) chaos(t *testing.T) (check func()) {
	load := chaos.Load{
		Clients: 2, Endpoints: func() []string { return []string{endpoint} }, Workloads: []string{"leases", "retries"},
		Shared: 3, TTL: 2 * time.Second, Timeout: 3 * time.Second, Pause: 100 * time.Millisecond, Seed: rand.Uint64(),
		Prefix: fmt.Sprintf("chaos/%08x/", rand.Uint32()), APIKey: c.key, TLS: c.client.Transport.(*http.Transport).TLSClientConfig.Clone(),
	}
	history := chaos.NewHistory()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { load.Run(ctx, history) })
	t.Cleanup(running.Wait)
	testkit.Within(t, patience, "the chaos workload", func() error {
		if n := history.Succeeded(); n < 50 {
			return fmt.Errorf("only %d requests have succeeded", n)
		}
		return nil
	})
	return func() {
		t.Helper()
		cancel()
		running.Wait()
		records := history.Records()
		slices.SortStableFunc(records, func(a, b chaos.Record) int { return cmp.Compare(a.Return, b.Return) })
		must(t, chaos.SaveRecords(filepath.Join(t.ArtifactDir(), "history.jsonl"), records))
		for _, violation := range chaos.Check(records, chaos.Rules{Least: chaos.Least{chaos.OpAcquire: 1}, Late: 2 * time.Second}) {
			t.Error(violation)
		}
		t.Logf("chaos checked %d records", len(records))
	}
}

// witness requests tokens and sequence values, one at a time, and fails the test unless each exceeds the one before.
// Unlike the chaos workload, it can continue across a recovery.
type witness struct {
	rounds atomic.Int64
}

func (c *cluster) witness(t *testing.T) *witness {
	w := &witness{}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		var last struct{ Token, First int64 }
		for i := 0; ctx.Err() == nil; i++ {
			time.Sleep(250 * time.Millisecond)
			var got struct{ Token, First int64 }
			granted := c.call("POST", fmt.Sprintf("/v1/leases/witness/%d", i), `{"holder":"witness","ttl_ms":1000}`, &got) == nil
			issued := c.call("POST", "/v1/sequences/witness", "{}", &got) == nil
			if granted && got.Token <= last.Token || issued && got.First <= last.First {
				t.Errorf("got %+v after %+v", got, last)
			}
			last.Token, last.First = max(last.Token, got.Token), max(last.First, got.First)
			if granted && issued {
				w.rounds.Add(1)
			}
		}
	})
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	w.awaitProgress(t)
	return w
}

func (w *witness) awaitProgress(t *testing.T) {
	t.Helper()
	want := w.rounds.Load() + 5
	testkit.Within(t, patience, "progress", func() error {
		if w.rounds.Load() < want {
			return fmt.Errorf("the cluster issues no tokens")
		}
		return nil
	})
}

// underLoad runs do while clients work. No token may repeat, and two renewing holders must keep their leases.
func (c *cluster) underLoad(t *testing.T, do func(), holderFlags ...string) {
	t.Helper()
	checkChaos := c.chaos(t)
	w, first, second := c.witness(t), c.hold(t, holderFlags...), c.hold(t, holderFlags...)
	do()
	w.awaitProgress(t)
	first.kept(t)
	second.kept(t)
	checkChaos()
}
