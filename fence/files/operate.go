//go:build unix

package files

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/finding"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/fence/internal/resets"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Install prepares a directory, creating it if necessary. It is idempotent. It rejects a directory that other users
// can write to, and an unsupported file system. If it fails, it removes the directories that it created.
func Install(dir string) error {
	var missing []string // the directories to remove after a failure, children before parents
	for _, name := range []string{dataDir, markDir, lockDir} {
		for path := filepath.Join(dir, name); path != filepath.Dir(path); path = filepath.Dir(path) {
			if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
				break
			}
			missing = append(missing, path)
		}
	}
	err := install(dir)
	if err == nil {
		return nil
	}
	if _, openErr := Open(dir); openErr != nil { // clean up, unless a concurrent install has succeeded
		for _, path := range missing {
			_ = syscall.Rmdir(path) // succeeds only if the directory exists and is empty
		}
	}
	return err
}

func install(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if found, err := inspect(dir); err != nil {
		return err
	} else if fence.LevelOf(fence.LevelEnforced, found) == fence.LevelNone {
		return lease.BadRequest("target", "%s %s", found[0].Subject, found[0].Text)
	}
	_, openErr := Open(dir)
	if !errors.Is(openErr, ErrNotInstalled) {
		return openErr
	}
	layout := []string{dataDir, markDir, lockDir}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == "lost+found" { // ignore lost+found, which even a new, empty volume has
			continue
		}
		// Accept the guard's own subdirectories if they are empty, as an interrupted install leaves them.
		inside, err := os.ReadDir(filepath.Join(dir, e.Name()))
		if err != nil || len(inside) > 0 || !slices.Contains(layout, e.Name()) {
			if openErr != ErrNotInstalled {
				// The directory has had a guard, which is now damaged. Refuse to install a new guard, whose minimum
				// mark of 0 would admit stale tokens.
				return hint.With(lease.BadRequest("target", "has %q, but %v", e.Name(), openErr), "%s", hint.Of(openErr))
			}
			return lease.BadRequest("target", "%s must be empty, or guarded already: it has %q", dir, e.Name())
		}
	}
	for _, name := range layout {
		if err := makeDir(dir, name); err != nil {
			return err
		}
	}
	return putJSON(dir, guardFile, guard{Version: 1})
}

// State describes a guarded directory.
type State struct {
	Directory string          `json:"directory"`
	Level     fence.Level     `json:"level"`
	Findings  []fence.Finding `json:"findings"`
	// Marks is the number of resources that have a mark.
	Marks int `json:"marks"`
	// Highest is the highest mark, including the minimum mark.
	Highest lease.Token `json:"highest"`
	// Least is the minimum mark.
	Least lease.Token `json:"least"`
	// Resets holds the latest 20 resets, newest first.
	Resets []fence.ResetRecord `json:"resets,omitempty"`
}

// Status inspects a guarded directory. It writes nothing.
func Status(dir string) (State, error) {
	d, err := Open(dir)
	if err != nil {
		return State{}, err
	}
	s := State{Directory: dir}
	if s.Findings, err = inspect(dir); err != nil {
		return State{}, err
	}
	g, err := d.guard()
	if err != nil {
		return State{}, err
	}
	s.Least, s.Highest = g.Least, g.Least
	err = d.eachMark(func(name string, m markRecord, err error) error {
		if err != nil {
			s.Findings = append(s.Findings, fence.Finding{Effect: fence.Note, Subject: name,
				Text: "rejects all writes because its mark is unreadable: " + err.Error()})
		} else {
			s.Marks, s.Highest = s.Marks+1, max(s.Highest, lease.Token(m.Number))
		}
		return nil
	})
	if err != nil {
		return State{}, err
	}
	if gone, err := d.lostMarks(g); err != nil {
		return State{}, err
	} else if gone {
		s.Findings = append(s.Findings, fence.Finding{Effect: fence.Broken, Subject: "marks", Text: lost.Finding})
	}
	records, err := d.resets()
	s.Resets, s.Level = resets.Recent(records), fence.LevelOf(fence.LevelEnforced, s.Findings)
	return s, err
}

// Floor returns the highest mark, including the minimum mark. A rebuilt cluster must issue only larger tokens. An
// unreadable mark is an error.
func (d *Dir) Floor() (lease.Token, error) {
	g, err := d.guard()
	if err != nil {
		return 0, err
	}
	floor := g.Least
	err = d.eachMark(func(_ string, m markRecord, err error) error {
		floor = max(floor, lease.Token(m.Number))
		return err
	})
	return floor, err
}

// inspect returns the findings about a directory's permissions and file system.
func inspect(dir string) ([]fence.Finding, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !info.IsDir() || !ok {
		return nil, lease.BadRequest("target", "%s is not a directory", dir)
	}
	found := []fence.Finding{{
		Effect: fence.Weakens, Subject: fmt.Sprintf("user %d", owner.Uid),
		Text: "owns the directory: this user's processes can bypass the guard",
	}}
	broken := func(format string, args ...any) {
		found = append([]fence.Finding{{Effect: fence.Broken, Subject: dir, Text: fmt.Sprintf(format, args...)}}, found...)
	}
	if mode := info.Mode().Perm(); mode&0o022 != 0 {
		broken("has mode %04o: others may write into it; chmod 700", mode)
	} else if mode&0o055 != 0 {
		found = append(found, fence.Finding{Effect: fence.Note, Subject: dir,
			Text: fmt.Sprintf("has mode %04o: others may look into it, but the guard makes its files readable only by the owner", mode)})
	}
	if owner.Uid != 0 {
		if path := ownedByRoot(dir); path != "" {
			found = append(found, finding.Warning(path, fmt.Sprintf(
				"belongs to root, which locks out the owner; run chown -R %d on the directory", owner.Uid)))
		}
	}
	for _, name := range []string{dataDir, markDir, lockDir} {
		inside, err := os.Stat(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // the subdirectory does not exist before Install
		}
		if err != nil {
			return nil, err
		}
		if mode := inside.Mode().Perm(); info.Mode().Perm()&0o011 != 0 && mode&0o022 != 0 {
			broken("lets other users write to %s/ (mode %04o); chmod 700 both", name, mode)
		}
	}
	var volume unix.Statfs_t
	if err := unix.Statfs(dir, &volume); err != nil {
		return nil, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if name := networkName(&volume); name != "" {
		broken("is on %s; network file systems are not supported", name)
	}
	if _, err := os.Stat(filepath.Join(dir, strings.ToUpper(guardFile))); err == nil {
		broken("is on a case-insensitive file system")
	}
	return found, nil
}

// eachMark calls visit with the file name of each mark, and its content or the error from reading it.
func (d *Dir) eachMark(visit func(name string, m markRecord, err error) error) error {
	dir := filepath.Join(d.path, markDir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return lost.RaiseError(fs.ErrNotExist, dir+" is missing")
	}
	for _, e := range entries {
		if err == nil && !strings.HasPrefix(e.Name(), ".") {
			m, unreadable := d.readMark(e.Name())
			err = visit(e.Name(), m, unreadable)
		}
	}
	return err
}

// Mark returns a resource's mark, or the minimum mark if that is higher.
func (d *Dir) Mark(resource string) (fence.Mark, error) {
	if err := lease.CheckName("resource", resource); err != nil {
		return fence.Mark{}, err
	}
	return d.mark(writer.FileName(resource))
}

// MarkFile returns the path of the file that stores a resource's mark.
func (d *Dir) MarkFile(resource string) string {
	return filepath.Join(d.path, markDir, writer.FileName(resource))
}

// Raise raises a resource's mark, or all marks and the minimum mark if resource is empty. It never lowers a mark, and
// returns how many marks it raised. A raised mark has no holder until its token is presented.
//
// Raise waits for the writers that were already admitted. If a writer takes longer than DefaultLockTimeout, the error
// is fence.ErrBusy: a single mark is then unchanged, but a raise of all marks has taken effect.
//
// A corrupt mark is never replaced, because that might lower it. Raising all marks repairs a directory that has lost
// its marks or its minimum mark; [Open] returns such a directory along with its error.
func (d *Dir) Raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	if err := lease.CheckToken("to", to); err != nil {
		return 0, err
	}
	if resource == "" {
		return d.raiseAll(ctx, to)
	}
	if err := lease.CheckName("resource", resource); err != nil {
		return 0, err
	}
	unlock, err := d.lock(ctx, writer.FileName(resource))
	if err != nil {
		return 0, err
	}
	defer unlock()
	if m, err := d.Mark(resource); err != nil || m.Number >= int64(to) {
		return 0, err
	}
	return 1, d.setMark(resource, fence.Mark{Number: int64(to)})
}

// raiseAll raises only the minimum mark, which also applies to every resource whose own mark is lower.
func (d *Dir) raiseAll(ctx context.Context, to lease.Token) (raised int64, err error) {
	unlock, err := d.lock(ctx, guardLock)
	if err != nil {
		return 0, err
	}
	defer unlock()
	g, err := d.guard()
	// Tolerate a missing guardFile, which this raise recreates. The directory of lock files still exists, which shows
	// that there was a guard.
	if err != nil && !errors.Is(err, ErrNotInstalled) {
		return 0, err
	}
	if g.Least < to {
		if err := putJSON(d.path, guardFile, guard{Version: 1, Least: to}); err != nil {
			return 0, err
		}
	}
	if err := makeDir(d.path, markDir); err != nil {
		return 0, err
	}
	err = d.eachMark(func(_ string, m markRecord, err error) error {
		// Count the marks that the new minimum mark has raised. Skip an unreadable mark, which already rejects every
		// token.
		if err == nil && max(lease.Token(m.Number), g.Least) < to {
			raised++
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	// Wait for the writers that were admitted before the raise.
	locks, err := os.ReadDir(filepath.Join(d.path, lockDir))
	for _, l := range locks {
		if strings.HasPrefix(l.Name(), ".") { // not a resource's lock, but guardLock or a temporary file
			continue
		}
		unlock, err := d.lock(ctx, l.Name())
		if err != nil {
			return raised, fmt.Errorf("%w; the marks are raised", err)
		}
		unlock()
	}
	return raised, err
}
