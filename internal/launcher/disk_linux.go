package launcher

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// Disk is a small file system for one node's data. It can be filled, stalled and cut from its power. It is ext4 in a
// file in memory, which requires root, e2fsprogs and util-linux. Without those it is a tmpfs, which can only be filled.
type Disk struct {
	dir   string // the mount point
	below string // the directory of the ext4 image; empty for a tmpfs
	base  string // the parent of the directories in the fields dir and below
}

const diskMiB = 256

// NewDisk creates a disk at a directory that does not exist yet.
func NewDisk(dir string) (*Disk, error) {
	d, err := NewExt4(dir, "has_journal")
	if err == nil {
		return d, nil
	}
	d = &Disk{dir: dir}
	if memory := errors.Join(os.MkdirAll(dir, 0o755), unix.Mount("highwater", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", diskMiB))); memory != nil {
		return nil, errors.Join(err, memory)
	}
	return d, nil
}

// NewExt4 creates a disk with the given ext4 feature.
func NewExt4(base, feature string) (*Disk, error) {
	d := &Disk{dir: filepath.Join(base, "data"), below: filepath.Join(base, "below"), base: base}
	if err := os.MkdirAll(base, 0o755); err != nil {
		return nil, err
	}
	// Make the mount shared, so that unmounting the disk also unmounts it in each namespace that has copied this
	// system's mounts, as ip netns exec does.
	if err := execute("mount", "--bind", "--make-shared", base, base); err != nil {
		return nil, err
	}
	err := errors.Join(os.MkdirAll(d.dir, 0o755), os.MkdirAll(d.below, 0o755))
	if err == nil {
		err = execute("mount", "-t", "tmpfs", "highwater", d.below)
	}
	if err != nil {
		return nil, errors.Join(err, execute("umount", base))
	}
	err = execute("truncate", "-s", fmt.Sprint(diskMiB, "M"), d.image())
	if err == nil {
		err = execute("mkfs.ext4", "-q", "-F", "-m", "0", "-b", "4096", "-O", feature, d.image())
	}
	if err == nil {
		err = d.mount()
	}
	if err != nil {
		return nil, errors.Join(err, execute("umount", d.below), execute("umount", base))
	}
	return d, nil
}

func (d *Disk) image() string { return filepath.Join(d.below, "image") }

func (d *Disk) mount() error { return execute("mount", "-o", "loop", d.image(), d.dir) }

// Forget drops the disk's page cache. The disk must not be in use.
//
// Unmounting and mounting again is not enough. Any process that has created a private mount namespace keeps the file
// system mounted there. umount then writes nothing back, and mounting the same image returns the same file system, with
// its cache and its errors. So Forget syncs first, and mounts a copy of the image.
func (d *Disk) Forget() error {
	// Ignore an error: after CutPower the disk accepts no writes, and the unsynced data is meant to be lost.
	_ = execute("sync", "-f", d.dir)
	if err := execute("umount", d.dir); err != nil {
		return err
	}
	copied := d.image() + ".copy"
	if err := execute("cp", d.image(), copied); err != nil {
		return err
	}
	if err := os.Rename(copied, d.image()); err != nil {
		return err
	}
	return d.mount()
}

// mounted fails if the disk is not mounted, because a fault would then hit the host's file system.
func (d *Disk) mounted() error {
	var here, above unix.Stat_t
	if err := errors.Join(unix.Stat(d.dir, &here), unix.Stat(filepath.Dir(d.dir), &above)); err != nil {
		return err
	}
	if here.Dev == above.Dev {
		return errors.New("no disk is mounted at " + d.dir)
	}
	return nil
}

// CutPower discards everything that was not synced. The disk must no longer be in use.
func (d *Disk) CutPower() error {
	if err := d.mounted(); err != nil {
		return err
	}
	// Block forks while the mount point is open. A child that inherited the descriptor would keep the disk busy.
	syscall.ForkLock.RLock()
	f, err := os.Open(d.dir)
	if err == nil {
		// Shut the file system down without flushing its journal: EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
		err = errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), 0x8004587d, 2), f.Close())
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return err
	}
	return d.Forget()
}

// Fill leaves the given number of MiB free, until Release.
func (d *Disk) Fill(leave int64) error {
	if err := d.mounted(); err != nil {
		return err
	}
	var s unix.Statfs_t
	if err := unix.Statfs(d.dir, &s); err != nil {
		return err
	}
	f, err := os.Create(d.filling())
	if err != nil {
		return err
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, int64(s.Bavail)*s.Bsize-leave<<20)
	if leave == 0 && errors.Is(err, unix.ENOSPC) {
		err = nil // the goal was a full disk, so running out of space is success
	}
	return errors.Join(err, f.Close())
}

// Release frees what Fill took.
func (d *Disk) Release() error { return os.Remove(d.filling()) }

func (d *Disk) filling() string { return filepath.Join(d.dir, "filling") }

// Freeze blocks all writes until Thaw.
func (d *Disk) Freeze() error {
	if err := d.mounted(); err != nil {
		return err
	}
	return execute("fsfreeze", "--freeze", d.dir)
}

// Thaw lets writes continue.
func (d *Disk) Thaw() error { return execute("fsfreeze", "--unfreeze", d.dir) }

// Close removes the disk with its contents.
func (d *Disk) Close() error {
	err := execute("umount", d.dir)
	if d.below != "" {
		// Unmount lazily, because a mount namespace that was created meanwhile keeps the image open.
		err = errors.Join(err, execute("umount", "-l", d.below), execute("umount", "-l", d.base))
	}
	return err
}
