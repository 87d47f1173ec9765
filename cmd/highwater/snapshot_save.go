package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/lease"
)

type snapshotSave struct {
	clientFlags
	File  string `arg:"" help:"Destination, or - for stdout. An existing file is replaced once the new backup is verified."`
	Stale bool   `help:"Save the first endpoint's local state, which may be stale. Needs no quorum."`
}

// Run saves a backup. The file gets its name only after it has been synced and verified.
func (s *snapshotSave) Run(ctx context.Context, out *streams) error {
	if s.File == "-" {
		return s.pipe(ctx, out)
	}
	target, err := s.target()
	if err != nil {
		return err
	}
	dir, name := filepath.Split(target)
	dir = cmp.Or(dir, ".")
	f, err := os.CreateTemp(dir, name+".*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	view, err := s.fetch(ctx, f, out)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if view.KeptAs, err = keepOtherBackup(target, view.BackupHeader, out); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), target); err != nil {
		return err
	}
	if d, err := os.Open(dir); err == nil {
		err = errors.Join(d.Sync(), d.Close())
		if err != nil && platform.Unix { // Windows cannot fsync a directory
			return err
		}
	}
	return out.print(view, view.print)
}

// pipe writes a backup to stdout, and its summary to stderr. It writes nothing until the backup is verified, because
// bytes in a pipe cannot be taken back.
func (s *snapshotSave) pipe(ctx context.Context, out *streams) error {
	if isTerminal(out.Out) {
		return lease.BadRequest("FILE", "may be - only if stdout is a pipe or a file, because a backup is binary")
	}
	f, err := newSpool()
	if err != nil {
		return err
	}
	defer f.Close()
	view, err := s.fetch(ctx, f.File, out)
	if err != nil {
		return err
	}
	if _, err := io.Copy(out.Out, f); err != nil {
		return fmt.Errorf("cannot write the backup: %w", err)
	}
	return (&streams{Out: out.Err, JSON: out.JSON}).print(view, view.print)
}

// fetch downloads a backup to f, verifies it, and rewinds f.
func (s *snapshotSave) fetch(ctx context.Context, f *os.File, out *streams) (backupView, error) {
	progress := newProgress(out, "saved", 0)
	defer progress.end()
	if err := s.download(ctx, f, progress, out); err != nil {
		return backupView{}, err
	}
	progress.show("; verifying")
	return inspectBackup(f, s.File)
}

// download writes a backup to f. After an interrupted transfer it starts again at the next endpoint. A single endpoint
// gets one more attempt, because it may be a load balancer.
func (s *snapshotSave) download(ctx context.Context, f *os.File, progress *progress, out *streams) error {
	flags := s.endpointFlags
	for left := max(len(s.Endpoints)-1, 1); ; left-- {
		c, err := flags.client()
		if err != nil {
			return err
		}
		err = c.Backup(ctx, io.MultiWriter(f, progress), s.Stale)
		c.Close()
		// A *lease.Error means that the transfer never began. The client has then already tried every endpoint, so do
		// not retry.
		_, notStarted := errors.AsType[*lease.Error](err)
		_, notWritten := errors.AsType[*fs.PathError](err)
		if err == nil || notStarted || notWritten || left == 0 || ctx.Err() != nil {
			return err
		}
		progress.end()
		out.note("warning: %v; starting again", err)
		flags.Endpoints, progress.bytes = slices.Concat(flags.Endpoints[1:], flags.Endpoints[:1]), 0
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return err
		}
		if err := f.Truncate(0); err != nil {
			return err
		}
	}
}

// keepOtherBackup renames the backup at path if next does not supersede it, and returns its new name. After a cluster
// was rebuilt or rolled back, a scheduled backup would otherwise destroy the only copy of what was lost.
func keepOtherBackup(path string, next cluster.BackupHeader, out *streams) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", nil // there is no such file, or this user cannot read it
	}
	old, err := cluster.ReadBackupHeader(f)
	f.Close()
	why := "it is from another cluster"
	if err != nil || old.ClusterID == next.ClusterID && old.Index <= next.Index {
		return "", nil
	} else if old.ClusterID == next.ClusterID {
		why = "it has later entries than the new backup"
	}
	base := fmt.Sprintf("%s.%.16s-%d", path, url.QueryEscape(old.ClusterID), old.Index)
	kept := base
	for n := 2; ; n++ {
		if _, err := os.Lstat(kept); err != nil {
			break
		}
		kept = fmt.Sprintf("%s.%d", base, n)
	}
	if err := os.Rename(path, kept); err != nil {
		return "", err
	}
	out.note("warning: kept the previous file as %s, because %s", kept, why)
	return kept, nil
}

// target returns the file to replace or create. It follows symbolic links and refuses devices and pipes, because a
// rename would replace the link, device or pipe itself.
func (s *snapshotSave) target() (string, error) {
	info, err := os.Stat(s.File)
	if err == nil && !info.Mode().IsRegular() {
		return "", hint.With(lease.BadRequest("FILE", "must be a regular file or a new one, and %s is neither", s.File),
			"to write to a pipe, pass - and redirect stdout")
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	for target := s.File; ; {
		to, err := os.Readlink(target)
		if err != nil {
			return target, nil
		}
		if !filepath.IsAbs(to) {
			dir, _ := filepath.Split(target)
			to = dir + to
		}
		target = to
	}
}
