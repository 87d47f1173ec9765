package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"golang.org/x/sys/unix"
)

// terminal opens a pseudo-terminal. What a program writes to the second file is read from the first.
func terminal(t *testing.T) (screen, program *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	must(t, err)
	t.Cleanup(func() { screen.Close() })
	must(t, unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	must(t, err)
	program, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	t.Cleanup(func() { program.Close() })
	return screen, program
}

// On a terminal, backup and restore show their progress, and erase it when they finish.
func TestProgressIsShownAndErasedOnATerminal(t *testing.T) {
	t.Parallel()
	_, at := startAlone(t)
	file := filepath.Join(t.TempDir(), "backup")
	for _, c := range []struct {
		args []string
		says string
	}{
		{[]string{"save", file}, `saved 0\.0 MiB.*; verifying`},
		{[]string{"restore", file, "--yes"}, `sent 0\.0 of 0\.0 MiB; applying`},
	} {
		screen, program := terminal(t)
		cmd := exec.CommandContext(t.Context(), command(t), append(append([]string{"snapshot"}, c.args...), at)...)
		cmd.Stderr = program
		must(t, cmd.Run())
		shown := make([]byte, 4096)
		k, err := screen.Read(shown)
		must(t, err)
		if shown = shown[:k]; !regexp.MustCompile(c.says).Match(shown) || !bytes.HasSuffix(shown, []byte("\r\033[K")) {
			t.Errorf("%v: %q", c.args, shown)
		}
	}
}
