package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// newDisks creates ext4 disks. Without a journal, a failed write is reported to its writer and does not stop all
// others.
func newDisks(t testing.TB, n int, feature string) (disks []*Disk) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("mounting file systems needs root")
	}
	for range n {
		d, err := launcher.NewExt4(filepath.Join(t.TempDir(), "disk"), feature)
		must(t, err)
		disks = append(disks, d)
	}
	return disks
}

// starve makes writes to new blocks fail when they are synced, until feed is called.
func starve(t *testing.T, d *Disk) {
	t.Helper()
	dir, below := launcher.DirsOf(d)
	// The loop device treats a short write as complete. A write of one page is never short.
	loop := testkit.Run(t, exec.Command("findmnt", "-no", "SOURCE", dir))
	must(t, os.WriteFile(filepath.Join("/sys/block", filepath.Base(strings.TrimSpace(loop)), "queue/max_sectors_kb"), []byte("4"), 0))
	var s unix.Statfs_t
	must(t, unix.Statfs(below, &s))
	testkit.Run(t, exec.Command("mount", "-o", fmt.Sprintf("remount,size=%d", int64(s.Blocks-s.Bfree)*s.Bsize), below))
}

func feed(t *testing.T, d *Disk) {
	_, below := launcher.DirsOf(d)
	testkit.Run(t, exec.Command("mount", "-o", "remount,size=1g", below))
}

// This test fills the leader's disk under load, completely and almost, and then all disks.
func TestFullDiskLosesNoAcknowledgedWrite(t *testing.T) {
	mostlyWaits(t)
	onStores(t, testkit.First(t, 1, bothStores), func(t *testing.T, store string) {
		disks := newDisks(t, 3, "has_journal")
		c := startCluster(t, ClusterConfig{LogStore: store, Disks: disks})
		h := NewHistory()
		rules := somethingHappened(2)
		underLoad(t, eightClients(c), h, rules, func() {
			for _, leave := range []int64{20, 0} {
				awaitSuccesses(t, h, 200)
				full := awaitLeader(t, c, -1)
				must(t, disks[full].Fill(leave))
				awaitLeader(t, c, full)
				awaitSuccesses(t, h, 200)
				if leave > 0 { // with no space at all, any write can make the node exit
					wantDiskTrouble(t, c, full, "free on the disk")
					_, err := clientOf(t, c, full).MoveLeader(t.Context(), fmt.Sprint("n", full+1))
					var refused *lease.Error
					if !errors.As(err, &refused) || refused.Code != lease.CodeRefused || !strings.Contains(refused.Detail, "free on the disk") {
						t.Errorf("it is to lead again: %v", err)
					}
				}
				must(t, disks[full].Release())
				mayRestart := leave == 0
				testkit.Eventually(t, "the node to be ready again", func() error {
					if mayRestart && !c.Process(full).Running() {
						mayRestart = false
						must(t, c.Start(full))
					}
					return c.Ready(t.Context(), full)
				})
			}
		})
		caller := newCaller(t, "full", h)
		held := wantOK(t, caller.Acquire(t.Context(), c.Endpoint(0), "full", time.Hour))
		for i := range disks {
			must(t, disks[i].Fill(20))
		}
		for i := range disks {
			wantDiskTrouble(t, c, i, "free on the disk")
		}
		testkit.Eventually(t, "writes to be refused", func() error {
			r := caller.Renew(t.Context(), c.Endpoint(0), "full", held.Token, time.Hour)
			if r.Code != lease.CodeNoLeader || r.Outcome != Refused || r.Status != http.StatusServiceUnavailable {
				return errors.New(r.Detail)
			}
			return nil
		})
		wantOK(t, caller.Get(t.Context(), c.Endpoint(1), "full"))
		for i := range disks {
			must(t, disks[i].Release())
		}
		awaitReady(t, c, all(c)...)
		wantOK(t, caller.Renew(t.Context(), c.Endpoint(0), "full", held.Token, time.Hour))
		judge(t, h, rules)
	})
}

// wantDiskTrouble waits until a node reports that it is unready because of its disk.
func wantDiskTrouble(t *testing.T, c *Cluster, i int, why string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("n%d to say what its disk lacks", i+1), func() error {
		err := c.Ready(t.Context(), i)
		if err == nil || !strings.Contains(err.Error(), why) {
			return fmt.Errorf("it says: %w", err)
		}
		return nil
	})
}

// This test stalls the leader's disk under load, and the other nodes continue. With all disks stalled, a request
// still gets a response after 10 s.
func TestFrozenDiskDoesNotStallOtherNodes(t *testing.T) {
	mostlyWaits(t)
	disks := newDisks(t, 3, "has_journal")
	c := startCluster(t, ClusterConfig{Disks: disks})
	h := NewHistory()
	rules := somethingHappened(1)
	underLoad(t, eightClients(c), h, rules, func() {
		for range size(1, 10) {
			awaitSuccesses(t, h, 200)
			frozen := awaitLeader(t, c, -1)
			must(t, disks[frozen].Freeze())
			awaitLeader(t, c, frozen)
			awaitSuccesses(t, h, 200)
			wantDiskTrouble(t, c, frozen, "pending")
			must(t, disks[frozen].Thaw())
			awaitReady(t, c, frozen)
		}
	})
	leader := awaitLeader(t, c, -1)
	for _, d := range disks {
		must(t, d.Freeze())
	}
	caller := newCaller(t, "frozen", h)
	caller.Timeout = longStop
	if r := caller.Acquire(t.Context(), c.Endpoint(leader), "frozen", time.Hour); r.Status != http.StatusServiceUnavailable {
		t.Errorf("Acquire on frozen disks gave %v, want status 503", r)
	}
	for _, d := range disks {
		must(t, d.Thaw())
	}
	awaitReady(t, c, all(c)...)
	caller.Get(t.Context(), c.Endpoint(leader), "frozen") // it must agree with the response
	judge(t, h, rules)
}

// A node that starts on a stalled disk reports that, and continues when the disk does.
func TestStartOnAFrozenDisk(t *testing.T) {
	mostlyWaits(t)
	disk := newDisks(t, 1, "has_journal")[0]
	c := startCluster(t, ClusterConfig{Nodes: 1, Disks: []*Disk{disk}})
	wantOK(t, newCaller(t, "a", NewHistory()).Acquire(t.Context(), c.Endpoint(0), "a", time.Hour))
	must(t, c.Kill(0))
	must(t, disk.Freeze())
	defer disk.Thaw()
	err := c.Start(0)
	testkit.Eventually(t, "n1 to say what it waits for", func() error {
		if says := lastLines(c.Log(0), 2); !strings.Contains(says, "the disk is slow") {
			return errors.New(says)
		}
		return nil
	})
	must(t, errors.Join(err, disk.Thaw()))
	awaitReady(t, c, 0)
}

// This test cuts the power of all nodes under load. Every acknowledged write was on two disks, and survives.
func TestPowerCutLosesNoAcknowledgedWrite(t *testing.T) {
	mostlyWaits(t)
	onStores(t, testkit.First(t, 1, bothStores), func(t *testing.T, store string) {
		disks := newDisks(t, 3, "has_journal")
		c := startCluster(t, ClusterConfig{LogStore: store, Disks: disks})
		h := NewHistory()
		rules := somethingHappened(3)
		underLoad(t, eightClients(c), h, rules, func() {
			for range size(3, 50) {
				awaitSuccesses(t, h, 200)
				for i := range disks {
					must(t, c.Kill(i))
				}
				for i := range disks {
					must(t, disks[i].CutPower())
				}
				must(t, c.StartAll())
				awaitReady(t, c, all(c)...)
			}
			awaitSuccesses(t, h, 200)
		})
		judge(t, h, rules)
	})
}

// This test makes one fsync fail, which the kernel reports only once. The data still reads as if it were written,
// and the next start must not trust it.
func TestLostSyncIsNotTrustedAtTheNextStart(t *testing.T) {
	mostlyWaits(t)
	onStores(t, bothStores, func(t *testing.T, store string) {
		disks := newDisks(t, 1, "^has_journal")
		c := startCluster(t, ClusterConfig{Nodes: 1, LogStore: store, Disks: disks})
		h := NewHistory()
		caller := newCaller(t, "sync", h)
		wantOK(t, caller.Acquire(t.Context(), c.Endpoint(0), "before", time.Hour))
		starve(t, disks[0])
		for i := 0; c.Process(0).Running(); i++ {
			caller.Acquire(t.Context(), c.Endpoint(0), fmt.Sprint("sync/", i), time.Hour)
		}
		if code := c.Process(0).ExitCode(); code != 1 || !strings.Contains(lastLines(c.Log(0), 2), c.DataDir(0)) {
			t.Errorf("code %d, and:\n%s", code, lastLines(c.Log(0), 3))
		}
		feed(t, disks[0])
		for range 2 {
			startOrRemount(t, c, disks[0])
			for _, r := range h.Records() {
				if r.Op == OpAcquire {
					caller.Get(t.Context(), c.Endpoint(0), r.Name) // a lease that is reported must persist
				}
			}
			must(t, c.Kill(0))
			must(t, disks[0].Forget())
		}
		judge(t, h, Rules{Least: Least{OpAcquire: 1, OpGet: 2}})
	})
}

// startOrRemount starts a sole node after a failed write. Some kernels fail every read of that block until the file
// system is mounted again. Only then may the node refuse to start, and it must name the file.
func startOrRemount(t *testing.T, c *Cluster, disk *Disk) {
	t.Helper()
	must(t, c.Start(0))
	ready := false
	testkit.Eventually(t, "n1 to be ready or to exit", func() error {
		if !c.Process(0).Running() {
			return nil
		}
		err := c.Ready(t.Context(), 0)
		ready = err == nil
		return err
	})
	if ready {
		return
	}
	message := lastLines(c.Log(0), 2)
	_, rest, _ := strings.Cut(message, ": read ")
	path, _, _ := strings.Cut(rest, ": ")
	if _, err := os.ReadFile(path); !errors.Is(err, unix.EIO) {
		t.Fatalf("reading %q gave %v, want EIO after the node exited with:\n%s", path, err, message)
	}
	must(t, disk.Forget())
	must(t, c.Start(0))
	awaitReady(t, c, 0)
}

// A killed node's log is only in the page cache, and the disk rejects it. The node must not rely on what it can read.
func TestUnsyncedLogIsNotTrustedAfterAKill(t *testing.T) {
	mostlyWaits(t)
	onStores(t, bothStores, func(t *testing.T, store string) {
		disk := newDisks(t, 1, "^has_journal")[0]
		c := startCluster(t, ClusterConfig{Nodes: 1, LogStore: store, Disks: []*Disk{disk}})
		wantOK(t, newCaller(t, "sync", NewHistory()).Acquire(t.Context(), c.Endpoint(0), "kept", time.Hour))
		must(t, c.Kill(0))
		written, err := filepath.Glob(filepath.Join(c.DataDir(0), map[string]string{"wal": "wal/*.wal", "bolt": "log.db"}[store]))
		must(t, err)
		starve(t, disk)
		for _, path := range written {
			content, err := os.ReadFile(path)
			must(t, err)
			dir, _ := launcher.DirsOf(disk)
			must(t, os.Rename(path, filepath.Join(dir, "old-"+filepath.Base(path)))) // its blocks stay allocated
			must(t, os.WriteFile(path, content, 0o600))
		}
		if err := output(program(t), "recover", "--dry-run", "--data-dir", c.DataDir(0), "--node-id", "n1", "--log-store", store); err == nil || !strings.Contains(err.Error(), "sync "+written[0]) {
			t.Errorf("a start has read a log that the disk does not have: %v", err)
		}
	})
}

// BenchmarkStalls runs 256 clients, and stalls each disk in turn for half a second, every five seconds. 24 rounds take
// two minutes. It counts elections, of which there should be none.
func BenchmarkStalls(b *testing.B) {
	disks := newDisks(b, 3, "has_journal")
	c := startCluster(b, ClusterConfig{Disks: disks})
	ctx, stop := context.WithCancel(b.Context())
	u := startUsers(ctx, b, c, 256)
	awaitLeader(b, c, -1)
	term := func() uint64 {
		v, err := c.View(b.Context(), 0)
		must(b, err)
		return v.Term
	}
	before := term()
	b.ResetTimer()
	for i := range b.N {
		time.Sleep(4500 * time.Millisecond)
		must(b, disks[i%len(disks)].Freeze())
		time.Sleep(500 * time.Millisecond)
		must(b, disks[i%len(disks)].Thaw())
	}
	elapsed := b.Elapsed()
	elections := term() - before
	stop()
	u.all.Wait()
	for i := 0; elections > 0 && i < c.Size(); i++ {
		b.Logf("n%d:\n%s", i+1, lastLines(c.Log(i), 3))
	}
	count, gap := u.since()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(elections), "elections")
	b.ReportMetric(float64(count)/elapsed.Seconds(), "requests/s")
	b.ReportMetric(float64(gap.Milliseconds()), "longest-gap-ms")
}
