package cluster

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Two of three nodes are lost permanently. The survivor continues alone with larger tokens, and old holders lose their
// leases. New nodes can join, but a lost one that returns cannot.
func TestSurvivorIsRecovered(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, 3, nil)
	held := c.mustAcquire(c.leader(), "a", time.Hour)
	if _, _, err := c.leader().StartSequence(c.context(), lease.StartRequest{Name: "told", Start: 5}); err != nil {
		t.Fatal(err)
	}
	survivor, lost := c.leader().cfg.NodeID, c.others(c.leader().cfg.NodeID)
	before := c.node(survivor).store.Identity()
	recovery := Recovery{NodeID: survivor, DataDir: c.config(survivor).DataDir, LogStore: c.node(survivor).cfg.LogStore}
	if _, err := Recover(recovery); err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("beside the running node: %v", err)
	}
	c.kill(survivor)
	c.kill(lost[0])
	if _, err := Recover(recovery); err == nil || !strings.Contains(err.Error(), lost[1]+" is still running at ") {
		t.Errorf("beside another one: %v", err)
	}
	c.kill(lost[1])
	wrong := recovery
	wrong.NodeID = "n9"
	if _, err := Recover(wrong); err == nil || !strings.Contains(err.Error(), "--node-id") {
		t.Errorf("%v", err)
	}
	wrong = recovery
	wrong.DataDir = t.TempDir()
	if _, err := Recover(wrong); err == nil || !strings.Contains(err.Error(), "contains no node data") {
		t.Errorf("%v", err)
	}
	if left, err := os.ReadDir(wrong.DataDir); err != nil || len(left) > 0 {
		t.Errorf("it left %v, %v", left, err)
	}
	wrong = recovery
	wrong.Now = func() time.Time { return time.Unix(1, 0) }
	if _, err := Recover(wrong); err == nil || !strings.Contains(hint.Of(err), "--token-floor N") {
		t.Errorf("%v", err)
	}
	wrong = recovery
	wrong.TokenFloor = lease.MaxToken - 1
	if _, err := Recover(wrong); err == nil || !strings.Contains(hint.Of(err), "never be lowered") {
		t.Errorf("%v", err)
	}
	looked := recovery
	looked.DryRun = true
	for range 2 {
		if got, err := Recover(looked); err != nil || got.OldClusterID != before.ClusterID || got.LeasesEnded != 1 || got.Index == 0 || got.Term == 0 ||
			time.Since(got.WrittenAt) > time.Hour {
			t.Errorf("a look: %+v, %v", got, err)
		}
	}
	large := filepath.Join(recovery.DataDir, "snapshots", "large") // the next snapshot would not fit
	if err := errors.Join(os.WriteFile(large, nil, 0o600), os.Truncate(large, 8<<40)); err != nil {
		t.Fatal(err)
	}
	if _, err := Recover(recovery); err == nil || !strings.Contains(hint.Of(err), "free some space") {
		t.Errorf("on a full disk: %v", err)
	}
	if err := os.Remove(large); err != nil {
		t.Fatal(err)
	}
	// The node runs as its own user, and root recovers it.
	const user = 65534
	if os.Geteuid() == 0 {
		if err := os.Chown(recovery.DataDir, user, user); err != nil {
			t.Fatal(err)
		}
	}
	done, err := Recover(recovery)
	if err != nil || done.OldClusterID != before.ClusterID || done.ClusterID == before.ClusterID || len(done.Members) != 3 ||
		done.LastToken != held.Token || done.LeasesEnded != 1 || done.Floor <= held.Token || done.Index == 0 {
		t.Fatalf("%+v, %v", done, err)
	}
	if again, err := Recover(recovery); err != nil || again.LeasesEnded != 1 || again.Floor < done.Floor || again.ClusterID == done.ClusterID {
		t.Errorf("%+v, %v", again, err)
	}
	if os.Geteuid() == 0 {
		filepath.WalkDir(recovery.DataDir, func(path string, _ fs.DirEntry, err error) error {
			var file unix.Stat_t
			if err := errors.Join(err, unix.Stat(path, &file)); err != nil || file.Uid != user {
				t.Errorf("%s belongs to %d, %v", path, file.Uid, err)
			}
			return nil
		})
	}

	c.names = []string{survivor}
	// It once joined through one of the others.
	c.config(survivor).Joined = func(context.Context) (string, error) { return before.ClusterID, nil }
	decided := c.awaitLine(survivor, "--join leads to another cluster; staying")
	n := c.start(survivor)
	decided()
	c.waitReady(survivor)
	if got := n.members(); len(got) != 1 || got[0].ID != survivor {
		t.Errorf("%v", got)
	}
	var e *lease.Error
	if _, err := n.Renew(c.context(), lease.RenewRequest{Resource: "a", Token: held.Token}); !errors.As(err, &e) || e.Reason != lease.ReasonRestored {
		t.Errorf("%v", err)
	}
	if revoked, _, err := n.Revoke(c.context(), lease.RevokeRequest{Resource: "a"}); err != nil || revoked != held.Token {
		t.Errorf("Revoke = %d, %v; want token %d", revoked, err, held.Token)
	}
	if l := c.mustAcquire(n, "a", time.Minute); l.Token <= done.Floor {
		t.Errorf("%+v", l)
	}
	if _, err := n.Next(c.context(), lease.NextRequest{Name: "told", Count: 1}); !errors.Is(err, lease.ErrSequenceFrozen) {
		t.Errorf("%v", err)
	}
	// The lost nodes return with their disks, and could form a quorum. They learn of the recovery and exit.
	var found []*Node
	for _, name := range lost {
		found = append(found, c.openStray(*c.config(name)))
	}
	for _, old := range found {
		select {
		case <-old.Done():
			if !strings.Contains(old.Err().Error(), "was replaced by cluster") {
				t.Error(old.Err())
			}
		case <-c.context().Done():
			t.Fatalf("%s still runs", old.cfg.NodeID)
		}
	}
	// New nodes join through the survivor.
	for _, name := range []string{"n4", "n5"} {
		c.prepareJoinThrough(name, n)
		c.start(name)
		c.votes(name)
	}
	c.waitReady("n4", "n5")
}

// Two survivors are recovered separately. The first to start reports that it is alone, and the second finds it.
func TestTwoSurvivorsAreRecovered(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, 3, nil)
	store := c.leader().cfg.LogStore
	c.stopAll()
	for _, name := range []string{"n1", "n2"} {
		if _, err := Recover(Recovery{NodeID: name, DataDir: c.config(name).DataDir, LogStore: store}); err != nil {
			t.Fatal(err)
		}
	}
	alone := c.awaitLine("n1", "no other node in --initial-cluster is a member")
	found := c.awaitLine("n2", "a node in --initial-cluster runs in another cluster")
	c.start("n1")
	alone()
	c.start("n2")
	found()
	c.kill("n2")
}

// The hint for a corrupt survivor must not say to empty it, as it does for a member of a working cluster.
func TestRecoverCorruptSurvivor(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, func(_ int, config *Config) { config.LogStore = LogStoreWAL })
	c.mustAcquire(c.node("n1"), "the/damaged/one", time.Hour)
	c.kill("n1")
	dir := c.config("n1").DataDir
	damaged := false
	for _, name := range filesBelow(t, dir) {
		path := filepath.Join(dir, name)
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if at := bytes.Index(whole, []byte("the/damaged/one")); at >= 0 {
			whole[at] ^= 1
			damaged = true
			if err := os.WriteFile(path, whole, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	if !damaged {
		t.Fatal("the entry is in no file")
	}
	_, err := Recover(Recovery{NodeID: "n1", DataDir: dir, LogStore: LogStoreWAL})
	nodetest.WantError(t, err, dir, "use another survivor", "restore the last backup", "keep "+dir)
}

func filesBelow(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}
