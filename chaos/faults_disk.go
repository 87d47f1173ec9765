//go:build unix

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/launcher"
)

// longestWrite is the most that the fault disk_slow delays a write. It is around the election timeout, so that it
// disturbs elections. It is below the 2 s after which a node treats its disk as stalled.
const longestWrite = 500 * time.Millisecond

// corruptFile corrupts a stopped node's data. The node either does not need that byte, or refuses to start and is
// replaced.
func (e episode) corruptFile(ctx context.Context) (string, error) {
	i := e.anyNode(ctx)
	if err := e.cluster.Kill(i); err != nil {
		return "", err
	}
	where, err := e.corrupt(e.cluster.DataDir(i))
	if err = errors.Join(err, e.cluster.Start(i)); err != nil {
		return "", err
	}
	where = e.name(i) + ", " + where
	for e.repairCtx.Err() == nil && e.cluster.Ready(e.repairCtx, i) != nil {
		if !e.cluster.Process(i).Running() {
			return where + " (detected; node replaced)", e.replace(i)
		}
		pause(e.repairCtx, 50*time.Millisecond)
	}
	return where, nil
}

// corrupt inverts a non-zero byte in the first half of a file below dir. Corruption at the end of a file cannot be told
// from a write that a power cut interrupted.
func (e episode) corrupt(dir string) (where string, err error) {
	var files []string
	if err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			files = append(files, path)
		}
		return err
	}); err != nil {
		return "", err
	}
	if len(files) == 0 {
		return "", errors.New("no file to corrupt in " + dir)
	}
	path := files[e.random.IntN(len(files))]
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	used := len(bytes.TrimRight(content, "\x00")) / 2
	if used == 0 {
		return "", errors.New("nothing to corrupt in " + path)
	}
	at := e.random.IntN(used)
	for content[at] == 0 {
		at = (at + 1) % used
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return "", err
	}
	_, err = f.WriteAt([]byte{^content[at]}, int64(at))
	name, _ := filepath.Rel(dir, path)
	return fmt.Sprintf("byte %d of %s", at, name), errors.Join(err, f.Close())
}

// diskFull leaves a node little or no space. If the node exits, it is restarted once there is space again.
func (e episode) diskFull(ctx context.Context) (string, error) {
	i, leave := e.anyNode(ctx), int64(20*e.random.IntN(2))
	disk := launcher.ConfigOf(e.cluster).Disks[i]
	err := disk.Fill(leave)
	e.linger(ctx)
	// Check the node repeatedly, because a node whose write has failed may not have exited yet.
	err = errors.Join(err, disk.Release(), e.retry(func() error {
		if !e.cluster.Process(i).Running() {
			if err := e.cluster.Start(i); err != nil {
				return err
			}
		}
		return e.cluster.Ready(e.repairCtx, i)
	}))
	return fmt.Sprintf("%s, %d MiB free", e.name(i), leave), err
}

// diskFrozen blocks a node's writes.
func (e episode) diskFrozen(ctx context.Context) (string, error) {
	i := e.anyNode(ctx)
	if err := launcher.ConfigOf(e.cluster).Disks[i].Freeze(); err != nil {
		return "", err
	}
	e.linger(ctx)
	e.linger(ctx) // make the fault twice as long as usual, because a node notices a stalled disk only after 2 s
	return e.name(i), launcher.ConfigOf(e.cluster).Disks[i].Thaw()
}

// powerCut kills all nodes, and discards what they had not synced.
func (e episode) powerCut(ctx context.Context) (string, error) {
	var err error
	for _, i := range e.random.Perm(e.cluster.Size()) {
		err = errors.Join(err, e.cluster.Kill(i))
	}
	for _, disk := range launcher.ConfigOf(e.cluster).Disks {
		err = errors.Join(err, disk.CutPower())
	}
	return "all", errors.Join(err, e.cluster.StartAll())
}

// diskSlow delays the writes of one node or of all. Half of the time, the leader is killed and restarted meanwhile.
func (e episode) diskSlow(ctx context.Context) (string, error) {
	nodes, detail := []int{e.anyNode(ctx)}, "all"
	if e.random.IntN(2) == 0 {
		nodes = e.random.Perm(e.cluster.Size())
	} else {
		detail = e.name(nodes[0])
	}
	longest := time.Duration(40+e.random.Int64N(longestWrite.Milliseconds()-39)) * time.Millisecond
	detail += fmt.Sprintf(", writes of up to %v", longest)

	slow, repair := context.WithCancel(ctx)
	errs := make([]error, len(nodes)+1)
	var running sync.WaitGroup
	for k, i := range nodes {
		random := rand.New(rand.NewPCG(e.random.Uint64(), 0))
		running.Go(func() { errs[k] = slowDown(slow, launcher.ConfigOf(e.cluster).Disks[i], longest, random) })
	}
	restarts := e.random.IntN(2) == 0
	e.linger(ctx)
	if i, err := e.leader(ctx); err == nil && restarts {
		detail += ", " + e.name(i) + " killed"
		errs[len(nodes)] = errors.Join(e.cluster.Kill(i), e.cluster.Start(i))
	}
	e.linger(ctx)
	repair()
	running.Wait()
	return detail, errors.Join(errs...)
}

// slowDown freezes a disk for up to longest, over and over until ctx is done. Each thaw lets the pending writes pass.
func slowDown(ctx context.Context, disk *Disk, longest time.Duration, random *rand.Rand) error {
	for ctx.Err() == nil {
		if err := disk.Freeze(); err != nil {
			return err
		}
		pause(ctx, time.Duration(random.Int64N(int64(longest))))
		if err := disk.Thaw(); err != nil {
			return err
		}
	}
	return nil
}
