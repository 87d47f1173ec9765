//go:build unix

package supervisor

import (
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// confirmingScans is how many scans of the process table must agree that a job is gone. One scan can miss a process
	// that forks and exits meanwhile.
	confirmingScans = 3
	// killTimeout bounds the wait for processes that belong to another user or are stuck in the kernel.
	killTimeout = 5 * time.Second
)

// process is a row of the system's process table.
type process struct {
	pid, parent, group, session int
	name                        string
	exited                      bool // the process has exited, but has not been reaped
}

func everyProcess(process) bool { return true }

// tree is the processes of a job: the descendants of this process.
type tree struct {
	group     int       // the job's own process group, or zero
	excluded  []int     // descendants that are not part of the job
	signalled []process // the job's processes when it was last signalled; they may have become orphans since
}

// excludeExisting leaves out the current descendants, such as the agent in "agent & exec highwater lock".
func (t *tree) excludeExisting() error {
	existing, err := t.members()
	for _, p := range existing {
		t.excluded = append(t.excluded, p.pid)
	}
	return err
}

// members lists the job's live processes, parents before their children. Signals are sent in that order. Otherwise a
// shell script could see its child die, and start its next command before it is killed itself.
func (t *tree) members() ([]process, error) {
	table, err := listProcesses()
	self := os.Getpid()
	children := map[int][]process{}
	for _, p := range table {
		if !hasSubreaper && t.recognizes(p) {
			p.parent = self
		}
		if p.pid != self && !slices.Contains(t.excluded, p.pid) {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found := children[self]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
	}
	return slices.DeleteFunc(found, func(p process) bool { return p.exited }), err
}

// recognizes reports whether p belongs to the job, because it is in the job's process group or was signalled earlier as
// part of the job. This finds orphans on systems without subreapers, where init becomes their parent.
func (t *tree) recognizes(p process) bool {
	return t.group != 0 && p.group == t.group ||
		slices.ContainsFunc(t.signalled, func(q process) bool { return q.pid == p.pid && q.group == p.group })
}

// signal sends sig once to each selected process. It reports whether the tree was empty.
func (t *tree) signal(sig syscall.Signal, selected func(process) bool) (empty bool) {
	members, err := t.members()
	t.signalled = members
	groupDone := false
	for _, p := range members {
		switch {
		case !selected(p):
		case t.group == 0 || p.group != t.group:
			_ = syscall.Kill(p.pid, sig) // the process may have exited
		case !groupDone:
			groupDone = true
			_ = syscall.Kill(-t.group, sig) // also reaches processes forked since the scan
		}
	}
	return err == nil && len(members) == 0
}

// kill sends SIGKILL to the job's processes until several scans in a row find none, and the caller's own check,
// confirm, also returns true. It returns false if that takes longer than killTimeout.
func (t *tree) kill(confirm func() bool) bool {
	start := time.Now()
	for emptyScans := 0; emptyScans < confirmingScans; {
		elapsed := time.Since(start)
		switch {
		case t.signal(syscall.SIGKILL, everyProcess) && confirm():
			emptyScans++
		case elapsed > killTimeout:
			return false
		default:
			emptyScans = 0
			time.Sleep(min(elapsed/4, pollInterval))
		}
	}
	return true
}
