package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/lease"
)

type snapshotCommands struct {
	Save    snapshotSave    `cmd:"" help:"Write a backup of the cluster's state to a file."`
	Inspect snapshotInspect `cmd:"" help:"Verify a backup and show its contents."`
	Restore snapshotRestore `cmd:"" help:"Restore the token counter, sequences and history. Live leases can then no longer be renewed."`
}

// backupView describes a backup file.
type backupView struct {
	File string `json:"file"`
	cluster.BackupHeader
	Bytes     int64    `json:"bytes"`
	Records   uint64   `json:"records"`
	Checksum  string   `json:"checksum"`
	Leases    int      `json:"leases"`
	Sessions  int      `json:"sessions"`
	Waiters   int      `json:"waiters"`
	Sequences int      `json:"sequences"`
	Ended     int      `json:"history"`
	Frozen    []string `json:"would_freeze"`
	// KeptAs is the name to which snapshot save has renamed the previous backup, instead of overwriting it.
	KeptAs string `json:"previous_kept_as,omitempty"`
}

// openBackup opens and verifies a backup, which may come from a pipe. The path "-" selects stdin.
func openBackup(ctx context.Context, path string) (io.ReadSeekCloser, backupView, error) {
	f, err := openRereadable(ctx, path)
	if err != nil {
		return nil, backupView{}, err
	}
	view, err := inspectBackup(f, path)
	if err != nil {
		f.Close()
		return nil, view, err
	}
	return f, view, nil
}

// inspectBackup verifies all of f, and rewinds it.
func inspectBackup(f io.ReadSeeker, name string) (backupView, error) {
	v := backupView{File: name}
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return v, err
	}
	header, contents, err := cluster.InspectBackup(f)
	if err != nil {
		return v, fmt.Errorf("%s: %w", name, err)
	}
	v.BackupHeader, v.Bytes = header, size
	v.Records, v.Checksum = contents.Records, fmt.Sprintf("%016x", contents.Sum)
	v.Leases, v.Sessions, v.Waiters, v.Sequences, v.Ended = contents.Leases, contents.Sessions, contents.Waiters, contents.Sequences, contents.Ended
	v.Frozen = []string{}
	for _, q := range contents.Frozen {
		v.Frozen = append(v.Frozen, q.Name)
	}
	_, err = f.Seek(0, io.SeekStart)
	return v, err
}

func (v backupView) print(w io.Writer) {
	how := ""
	if v.Stale {
		how = " (possibly stale)"
	}
	fmt.Fprintf(w, "%s: intact, %d bytes, %d records, checksum %s\n", v.File, v.Bytes, v.Records, v.Checksum)
	fmt.Fprintf(w, "cluster %s, taken at %s by node %s%s, at entry %d\n", v.ClusterID, v.TakenAt.Format(time.RFC3339), v.Node, how, v.Index)
	fmt.Fprintf(w, "last token %d, floor %d, sequences %d, ended leases %d\n", v.LastToken, v.Floor, v.Sequences, v.Ended)
	fmt.Fprintf(w, "A restore continues above token %d and the automatic floor, and no earlier lease can be renewed.\n"+
		"Not restored: leases %d, sessions %d, waiters %d. Only recover --from-backup keeps leases, until they run out.\n",
		v.LastToken, v.Leases, v.Sessions, v.Waiters)
	if len(v.Frozen) > 0 {
		fmt.Fprintf(w, "Sequences that a restore freezes (%d): %s\n", len(v.Frozen), strings.Join(v.Frozen, ", "))
	}
}

type snapshotInspect struct {
	printFlags
	File string `arg:"" help:"Backup file, or - for stdin."`
}

func (s *snapshotInspect) Run(ctx context.Context, out *streams) error {
	f, view, err := openBackup(ctx, s.File)
	if err != nil {
		return err
	}
	defer f.Close()
	return out.print(view, view.print)
}

type snapshotRestore struct {
	clientFlags
	File         string   `arg:"" help:"Backup file, or - for stdin."`
	TokenFloor   floorArg `default:"auto" placeholder:"auto|N" help:"Issue tokens above N, as well as above the automatic floor and all known tokens."`
	Force        bool     `help:"Allow a --token-floor more than 2^40 above the automatic floor. This cannot be undone."`
	OtherCluster bool     `help:"Accept a backup of another cluster. That cluster must never run again."`
	Yes          bool     `help:"Do not ask for confirmation."`
}

// Run verifies the backup, asks for confirmation, and restores it.
func (s *snapshotRestore) Run(ctx context.Context, c *client.Client, out *streams) error {
	f, view, err := openBackup(ctx, s.File)
	if err != nil {
		return err
	}
	defer f.Close()
	if !s.Yes {
		view.print(out.Err)
	}
	// A restore can make tokens too large for the columns that store them. Warn about that before failing for lack of
	// --yes, because a run with --yes restores at once, so its warning would come too late.
	live, err := c.Floor(ctx)
	smallest := view.LastToken
	if err == nil {
		// Base the warning about larger tokens on the lower of the backup's and the live cluster's last token, because
		// applications may have stored tokens of either.
		smallest = min(smallest, live.LastToken)
	}
	warnOfGrowth(out, "a restore", tokensAndSequences, smallest, recovery.LargeToken)
	if !s.Yes && !isTerminal(os.Stdin) {
		return lease.BadRequest("--yes", "is required without a terminal, because no live lease can be renewed after a restore")
	}
	if err != nil {
		return err
	}
	if !s.Yes && !agrees(ctx, out.Err, "Restore this backup, and let all live leases run out?") {
		return errors.New("not restored")
	}
	progress := newProgress(out, "sent", view.Bytes)
	request := lease.RestoreRequest{AtLeast: lease.Token(s.TokenFloor), OtherCluster: s.OtherCluster, Force: s.Force}
	done, err := c.Restore(ctx, io.TeeReader(f, progress), request)
	progress.end()
	if err != nil {
		return err
	}
	return out.print(done, func(w io.Writer) {
		fmt.Fprintf(w, "restored: floor %d, last token %d\n", done.Floor, done.LastToken)
		fmt.Fprintln(w, describeKept(done.LeasesEnded, time.Duration(done.BlockedMS)*time.Millisecond))
		printFrozen(w, done.Frozen)
	})
}
