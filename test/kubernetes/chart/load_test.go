//go:build kubernetes

package chart

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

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

// holder is highwater lock, which renews a lease with the default TTL.
type holder struct {
	*testkit.Process
	holding string // its command runs while this file exists
}

var holders atomic.Int64

func (c *cluster) hold(t *testing.T) holder {
	t.Helper()
	file := filepath.Join(t.TempDir(), "holding")
	h := holder{start(t, c.highwater("lock", fmt.Sprintf("held/%d", holders.Add(1)), "--",
		"sh", "-c", `touch "$1"; while [ -e "$1" ]; do sleep 1; done`, "sh", file)), file}
	testkit.Within(t, patience, "the holder", func() error {
		_, err := os.Stat(file)
		return err
	})
	return h
}

// kept fails the test if the lease was ever lost.
func (h holder) kept(t *testing.T) {
	t.Helper()
	must(t, os.Remove(h.holding))
	awaitExit(t, h.Process, 0)
}

// lost waits until the holder has noticed the loss of its lease.
func (h holder) lost(t *testing.T) {
	t.Helper()
	awaitExit(t, h.Process, 76)
}

// chaos starts the chaos workload, and returns a function that stops it and checks its history.
func (c *cluster) chaos(t *testing.T) (check func()) {
	cmd := c.highwater("chaos", "--json", "--duration=1h", "--clients=2",
		"--workloads=leases,retries", "--dir="+filepath.Join(t.ArtifactDir(), fmt.Sprint("chaos-", time.Now().UnixNano())))
	var stdout bytes.Buffer
	cmd.Stdout = &stdout
	p := start(t, cmd)
	return func() {
		t.Helper()
		p.Signal(t, os.Interrupt)
		awaitExit(t, p, 0)
		var summary struct{ Operations, Grants, Unknown int }
		must(t, json.Unmarshal(stdout.Bytes(), &summary))
		if summary.Grants == 0 {
			t.Fatal("the chaos workload was granted no lease")
		}
		t.Logf("chaos found no violation: %+v", summary)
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
func (c *cluster) underLoad(t *testing.T, do func()) {
	t.Helper()
	checkChaos := c.chaos(t)
	w, first, second := c.witness(t), c.hold(t), c.hold(t)
	do()
	w.awaitProgress(t)
	first.kept(t)
	second.kept(t)
	checkChaos()
}
