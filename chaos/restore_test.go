package chaos

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// numbersRise takes tokens and sequence values while during runs, and checks that they rise in real time.
func numbersRise(t *testing.T, c *Cluster, h *History, during func()) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	func() {
		defer all.Wait()
		defer stop()
		for i := range 8 {
			all.Go(func() {
				caller := NewCaller(fmt.Sprint("numbers-", i), h)
				defer caller.Close()
				for k := i; ctx.Err() == nil; k++ {
					time.Sleep(pace())
					whole := context.WithoutCancel(ctx)
					r := caller.Acquire(whole, c.Endpoint(k%c.Size()), fmt.Sprint("numbers/", i, "/", k), time.Hour)
					if n := caller.Next(whole, c.Endpoint(k%c.Size()), "numbers", 1+k%5); r.Outcome != OK || n.Outcome != OK {
						time.Sleep(failureDelay) // as Load does
					}
				}
			})
		}
		during()
		awaitSuccesses(t, h, 200)
	}()
	// Check only tokens and values, and not how leases ended.
	var numbers []Record
	for _, r := range h.Records() {
		if r.Op == OpAcquire || r.Op == OpNext {
			numbers = append(numbers, r)
		}
	}
	for _, v := range Check(numbers, Rules{Least: Least{OpAcquire: 100, OpNext: 100}}) {
		t.Error(v)
	}
}

// TestRestoreUnderLoad restores an older backup while clients take tokens and values. They keep rising, even if the
// leader dies meanwhile. A truncated file ends no lease.
func TestRestoreUnderLoad(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	cl := clientOf(t, c, 0)
	numbersRise(t, c, h, func() {
		for round := range size(2, 20) {
			awaitSuccesses(t, h, 200)
			var backup bytes.Buffer
			must(t, cl.Backup(t.Context(), &backup, false))
			file := backup.Bytes()
			awaitSuccesses(t, h, 200)
			done, err := cl.Restore(t.Context(), bytes.NewReader(file), lease.RestoreRequest{})
			must(t, err)
			if done.LeasesEnded == 0 {
				t.Error("nothing was live")
			}

			name := fmt.Sprint("held/", round) // the last round's lease outlasts its restore
			held, err := cl.Acquire(t.Context(), lease.AcquireRequest{Resource: name, Holder: "h", TTL: time.Hour})
			must(t, err)
			cut := bytes.NewReader(file[:len(file)-1])
			if _, err := cl.Restore(t.Context(), cut, lease.RestoreRequest{}); !errors.Is(err, lease.ErrBadRequest) {
				t.Errorf("a file that was cut: %v", err)
			}
			_, err = cl.Renew(t.Context(), lease.RenewRequest{Resource: name, Token: held.Token})
			must(t, err)

			leader := awaitLeader(t, c, -1)
			restored := make(chan error, 1)
			go func() {
				_, err := cl.Restore(t.Context(), bytes.NewReader(file), lease.RestoreRequest{})
				restored <- err
			}()
			awaitSuccesses(t, h, 1+rand.N(50))
			must(t, c.Kill(leader))
			err = <-restored
			if err != nil && !errors.Is(err, lease.ErrOutcomeUnknown) && !errors.Is(err, lease.ErrNoLeader) {
				t.Errorf("a restore whose leader died: %v", err)
			}
			must(t, c.Start(leader))
			awaitReady(t, c, leader)
			if _, lost := cl.Renew(t.Context(), lease.RenewRequest{Resource: name, Token: held.Token}); err == nil && !errors.Is(lost, lease.ErrLeaseLost) {
				t.Errorf("after a restore the lease is: %v", lost)
			}
		}
	})
}

// TestRecoverUnderLoad permanently loses two of three disks while clients take tokens and values. Entries that the
// survivor lacks are lost, but tokens and values keep rising. Two new nodes then join.
func TestRecoverUnderLoad(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	numbersRise(t, c, h, func() {
		for round := range size(1, 10) {
			awaitSuccesses(t, h, 200)
			survivor := round % c.Size()
			must(t, c.Kill(survivor)) // so that the others acknowledge entries that it lacks
			awaitSuccesses(t, h, 200)
			for _, i := range others(c, survivor) {
				must(t, c.Kill(i))
				must(t, c.Wipe(i))
				c.Joins(i)
			}
			must(t, output(program(t), "recover", "--no-pause", "--yes", "--data-dir", c.DataDir(survivor), "--node-id", fmt.Sprint("n", survivor+1)))
			for i := range c.Size() {
				must(t, c.Start(i))
			}
			testkit.Eventually(t, "all nodes to vote", func() error { return c.Whole(t.Context()) })
		}
	})
}

// aged returns a backup as the same cluster would write it years later.
func aged(t *testing.T, backup []byte, years int64) []byte {
	t.Helper()
	file := bytes.NewReader(backup)
	head, err := cluster.ReadBackupHeader(file)
	must(t, err)
	state, err := fsm.ReadSnapshot(file)
	must(t, err)
	const term = 1000
	head.Index++
	later := state.Info().Now + years*365*24*int64(time.Hour/time.Millisecond)
	if out, err := state.Apply(head.Index, term, fsm.AppendEntry(nil, term, later, time.Now().UnixMilli())); err != nil || out.Void {
		t.Fatalf("%+v, %v", out, err)
	}
	text, err := json.Marshal(head)
	must(t, err)
	old := append(binary.BigEndian.AppendUint32([]byte("HWBK\x01"), uint32(len(text))), text...)
	b := bytes.NewBuffer(binary.BigEndian.AppendUint64(old, xxhash.Sum64(old)))
	_, err = state.Snapshot().WriteTo(b)
	must(t, err)
	return b.Bytes()
}

// This test restores the backup of a three-year-old cluster, whose authority time is far ahead, under load. Leases
// still expire on time.
func TestOldBackupDoesNotShiftExpiry(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	rules := somethingHappened(1)
	cl := clientOf(t, c, 0)
	underLoad(t, eightClients(c), h, rules, func() {
		awaitSuccesses(t, h, 200)
		var backup bytes.Buffer
		must(t, cl.Backup(t.Context(), &backup, false))
		restore := Record{Client: "operator", Op: OpRestore, Invoke: h.Now(), Outcome: OK}
		_, err := cl.Restore(t.Context(), bytes.NewReader(aged(t, backup.Bytes(), 3)), lease.RestoreRequest{})
		must(t, err)
		restore.Return = h.Now()
		h.Add(restore)
		for i := range c.Size() {
			_, err := cl.Acquire(t.Context(), lease.AcquireRequest{Resource: "aged", Holder: fmt.Sprint(i), TTL: time.Second, Wait: longStop})
			must(t, err) // the previous lease has expired
			must(t, c.Kill(i))
			must(t, c.Start(i))
			awaitReady(t, c, i)
		}
	})
	judge(t, h, rules)
}
