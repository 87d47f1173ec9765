//go:build unix

package chaos

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// The end of the run does not keep a command from finishing its repair.
func TestCommandRepairsOutlastTheRun(t *testing.T) {
	t.Chdir(t.TempDir())
	breaking, stop := context.WithCancel(t.Context())
	stop()
	f := commandFault(t.Context(), "commands", "touch repaired", false)
	if said, err := f.inject(episode{}, breaking); err != nil {
		t.Fatal(said, err)
	}
	if _, err := os.Stat("repaired"); err != nil {
		t.Fatal(err)
	}
}

// background is the beginning of a command that leaves a process running. That process prints, and then creates the file
// survived, once the file proceed exists.
const background = `(until [ -e proceed ] || [ ! -e "$PWD" ]; do sleep 0.01; done; echo later && touch survived) & `

func wantSurvivor(t *testing.T) {
	t.Helper()
	must(t, os.WriteFile("proceed", nil, 0o644))
	awaitFile(t, "survived")
}

func awaitFile(t *testing.T, name string) {
	t.Helper()
	testkit.Eventually(t, "the file "+name, func() error {
		_, err := os.Stat(name)
		return err
	})
}

func TestCommandIsJudgedByItsExitStatus(t *testing.T) {
	for status, want := range map[string]string{"0": "<nil>", "3": "exit status 3"} {
		t.Chdir(t.TempDir())
		ctx, endRun := context.WithCancel(t.Context())
		printed, err := commandFault(ctx, "commands", background+"echo done; exit "+status, false).inject(episode{}, ctx)
		if printed != "done" || fmt.Sprint(err) != want {
			t.Errorf("a command that exits with %s returned %q and %v, want done and %s", status, printed, err, want)
		}
		endRun()
		wantSurvivor(t)
	}
}

func TestEndOfTheRunStopsOnlyACommandsForeground(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("requires /proc")
	}
	t.Chdir(t.TempDir())
	ctx, endRun := context.WithCancel(t.Context())
	defer endRun()
	const foreground = `sh -c 'trap "touch repaired; exit" TERM; touch broken; while [ -e broken ]; do sleep 0.01; done'; true`
	result := make(chan error)
	go func() {
		_, err := commandFault(ctx, "commands", background+foreground, false).inject(episode{}, ctx)
		result <- err
	}()
	awaitFile(t, "broken")
	endRun()
	if err := <-result; err == nil || !strings.Contains(err.Error(), "still running") {
		t.Errorf("the command returned %v, want an error that says that it was still running", err)
	}
	awaitFile(t, "repaired")
	wantSurvivor(t)
}

// A terminal sends Ctrl-C to a whole process group.
func TestTerminalsSignalsReachTheParentOnly(t *testing.T) {
	p, err := StartProcess("sleep", filepath.Join(t.TempDir(), "log"), "60")
	if err != nil {
		t.Fatal(err)
	}
	group, err := syscall.Getpgid(p.Pid())
	if err != nil || group != p.Pid() {
		t.Errorf("process %d is in group %d: %v", p.Pid(), group, err)
	}
	if err := p.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-p.Done()
}
