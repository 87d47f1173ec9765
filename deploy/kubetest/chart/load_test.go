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
)

// process is a client that runs in the background, until it is awaited or the test ends.
type process struct {
	*exec.Cmd
	stdout, stderr bytes.Buffer
	exited         chan struct{}
}

func start(t *testing.T, cmd *exec.Cmd) *process {
	p := &process{Cmd: cmd, exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &p.stdout, &p.stderr, time.Second
	must(t, cmd.Start())
	go func() {
		cmd.Wait()
		close(p.exited)
	}()
	t.Cleanup(func() {
		cmd.Process.Kill()
		<-p.exited
	})
	return p
}

func (p *process) awaitExit(t *testing.T, want int) {
	t.Helper()
	select {
	case <-p.exited:
	case <-time.After(patience):
		t.Fatalf("%s did not exit", p)
	}
	if code := p.ProcessState.ExitCode(); code != want {
		t.Fatalf("%s exited with %d, want %d:\n%s%s", p, code, want, &p.stdout, &p.stderr)
	}
}

// holder is highwater lock, which renews a lease with the default TTL.
type holder struct {
	*process
	holding string // its command runs while this file exists
}

var holders atomic.Int64

func (c *cluster) hold(t *testing.T) holder {
	t.Helper()
	file := filepath.Join(t.TempDir(), "holding")
	h := holder{start(t, c.highwater("lock", fmt.Sprintf("held/%d", holders.Add(1)), "--",
		"sh", "-c", `touch "$1"; while [ -e "$1" ]; do sleep 1; done`, "sh", file)), file}
	eventually(t, func() error {
		_, err := os.Stat(file)
		return err
	})
	return h
}

// kept fails the test if the lease was ever lost.
func (h holder) kept(t *testing.T) {
	t.Helper()
	must(t, os.Remove(h.holding))
	h.awaitExit(t, 0)
}

// lost waits until the holder has noticed the loss of its lease.
func (h holder) lost(t *testing.T) {
	t.Helper()
	h.awaitExit(t, 76)
}

// chaos starts the chaos workload, and returns a function that stops it and checks its history.
func (c *cluster) chaos(t *testing.T) (check func()) {
	p := start(t, c.highwater("chaos", "--json", "--duration=1h", "--clients=2",
		"--workloads=leases,retries", "--dir="+filepath.Join(t.ArtifactDir(), fmt.Sprint("chaos-", time.Now().UnixNano()))))
	return func() {
		t.Helper()
		must(t, p.Process.Signal(os.Interrupt))
		p.awaitExit(t, 0)
		var summary struct{ Operations, Grants, Unknown int }
		must(t, json.Unmarshal(p.stdout.Bytes(), &summary))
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
	eventually(t, func() error {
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
