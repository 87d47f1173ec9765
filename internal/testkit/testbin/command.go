package testbin

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// Command returns a command that finds [Current] on its PATH, and has env in place of the user's HIGHWATER_ settings.
// It is killed when the test ends, or after so long that it must have hung.
func Command(t testing.TB, env []string, args ...string) *exec.Cmd {
	t.Helper()
	path := "PATH=" + filepath.Dir(Current(t)) + ":" + os.Getenv("PATH")
	// Allow three times as long in the slow tests (build tag slow). There, one command may run a test suite once for
	// each release, while other tests compete for the CPU.
	ctx, cancel := context.WithTimeout(t.Context(), testkit.ByTier[time.Duration](t, 5, 5, 15)*testkit.Patience)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = testkit.Patience
	inherited := slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "HIGHWATER_") })
	cmd.Env = slices.Concat(inherited, []string{path}, env)
	return cmd
}

// Run returns the standard output of a [Command] that must succeed.
func Run(t testing.TB, env []string, args ...string) string {
	t.Helper()
	return testkit.Run(t, Command(t, env, args...))
}
