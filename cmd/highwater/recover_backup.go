package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/oidc"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

const (
	// stagingDir is the subdirectory in which a rebuild works, so that no node can start on an unfinished one.
	stagingDir = "rebuild.tmp"
	// identityFile is the file without which a node refuses the others.
	identityFile = "stable.db"
	// formTimeout bounds the wait for the temporary node to lead.
	formTimeout = time.Minute
)

// rebuiltView is the JSON output of recover --from-backup.
type rebuiltView struct {
	OldClusterID string      `json:"old_cluster_id"`
	ClusterID    string      `json:"cluster_id"`
	Floor        lease.Token `json:"floor"`
	Frozen       []string    `json:"frozen"`
	Paused       bool        `json:"paused,omitzero"`
}

// rebuild makes an empty data directory a single-node cluster with the contents of a backup. Unlike a restore into a
// new running cluster, it gives clients no chance to use a sequence before it is restored.
func (r *recoverCommand) rebuild(ctx context.Context, out *streams, logger hclog.Logger) error {
	file, backup, err := openBackup(ctx, r.FromBackup)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := r.confirmGrowth(ctx, out, "a rebuild", tokensAndSequences, backup.LastToken, recovery.LargeToken); err != nil {
		return err
	}
	if err := os.MkdirAll(r.DataDir, 0o700); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	if err := checkEmpty(r.DataDir); err != nil {
		return err
	}
	staging := filepath.Join(r.DataDir, stagingDir)
	if err := os.RemoveAll(staging); err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	restored, err := r.restoreInto(ctx, staging, file, backup, logger)
	if err != nil {
		return err
	}
	if err := cluster.StorePredecessor(staging, cluster.LogStore(r.LogStore), backup.ClusterID); err != nil {
		return err
	}
	if r.Pause { // before the move, so that no crash leaves a rebuilt node without it
		if err := cluster.StorePause(staging, cluster.LogStore(r.LogStore)); err != nil {
			return err
		}
	}
	if err := moveNodeData(staging, r.DataDir); err != nil {
		return err
	}
	// This verifies the result, and gives the files to the directory's owner if root wrote them.
	result, err := cluster.Recover(cluster.Recovery{
		NodeID: r.NodeID, DataDir: r.DataDir, LogStore: cluster.LogStore(r.LogStore), DryRun: true, Logger: logger,
	})
	if err != nil {
		return err
	}
	view := rebuiltView{
		backup.ClusterID, result.OldClusterID, restored.Floor.Floor, append([]string{}, restored.Frozen...), result.Paused,
	}
	return out.print(view, func(w io.Writer) {
		fmt.Fprintf(w, "Rebuilt %s as single-node cluster %s, from a backup of cluster %s taken at %s.\n",
			r.NodeID, view.ClusterID, view.OldClusterID, backup.TakenAt.Format(time.RFC3339))
		fmt.Fprintf(w, "No lease is restored. Tokens continue above %d.\n", view.Floor)
		printFrozen(w, view.Frozen)
		fmt.Fprintln(w, "Never start the old cluster again: two clusters would issue the same tokens.")
		printAfterRecovery(w, view.Paused)
	})
}

// restoreInto runs a node without an API in dir, and restores the backup. The node corrects its stored address when
// it is next started.
func (r *recoverCommand) restoreInto(
	ctx context.Context, dir string, file io.ReadSeeker, backup backupView, logger hclog.Logger,
) (_ lease.Restored, err error) {
	var none lease.Restored
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return none, err
	}
	node, err := cluster.Open(ctx, cluster.Config{
		NodeID: r.NodeID, DataDir: dir, LogStore: cluster.LogStore(r.LogStore),
		ClusterListener: listener, InitialCluster: r.NodeID + "=" + listener.Addr().String(),
		AutoFloor: true, LeaderWait: cluster.MaxLeaderWait, MemoryLimit: server.AdoptMemoryLimit(),
		Version: buildVersion(), Logger: logger,
	})
	if err != nil {
		return none, err
	}
	defer func() { err = errors.Join(err, node.Close(context.WithoutCancel(ctx))) }()
	for timeout := time.After(formTimeout); node.Ready() != nil || node.Status().FeatureLevel < fsm.NewestLevel; {
		select {
		case <-time.After(confirmInterval):
		case <-node.Done():
			return none, node.Err()
		case <-timeout:
			return none, errors.Join(errors.New("the new cluster did not form"), node.Ready())
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
	if backup.Leases+backup.Waiters > 0 && time.Since(backup.TakenAt) < lease.MaxTTL+lease.MaxLockDelay {
		if err := node.BlockLeasesOf(ctx, file); err != nil {
			return none, err
		}
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			return none, err
		}
	}
	return node.Restore(ctx, file, lease.RestoreRequest{AtLeast: lease.Token(r.TokenFloor), OtherCluster: true})
}

// checkEmpty accepts a new file system, a copy of the issuers' signing keys, and what an interrupted rebuild has staged.
func checkEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	for _, entry := range entries {
		if name := entry.Name(); name != "lost+found" && name != stagingDir && name != oidc.StoreFile {
			return hint.With(fmt.Errorf("--data-dir: must be empty with --from-backup, but %s contains %s", dir, name),
				"to keep a survivor's newer data, omit --from-backup; otherwise move its files aside")
		}
	}
	return nil
}

// moveNodeData moves the identity last, so that a node refuses the directory after an interrupted move.
func moveNodeData(from, to string) error {
	if err := checkEmpty(to); err != nil { // a node may have been started meanwhile
		return err
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	dir, err := os.Open(to)
	if err != nil {
		return err
	}
	defer dir.Close()
	move := func(name string) error {
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
		return dir.Sync()
	}
	for _, entry := range entries {
		if entry.Name() == identityFile {
			continue
		}
		if err := move(entry.Name()); err != nil {
			return err
		}
	}
	return move(identityFile)
}
