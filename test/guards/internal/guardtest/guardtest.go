// Package guardtest has the checks that apply to every kind of guard: the conformance check, and the commands that
// seal, reset and upgrade a guard. Package contract adds what only the SQL guards share.
package guardtest

import (
	"os/exec"
	"regexp"
	"testing"
)

// Fence runs "highwater fence" from a binary, and returns its output. The command must succeed. env is the command's
// whole environment.
func Fence(t testing.TB, binary string, env []string, args ...string) string {
	t.Helper()
	return run(t, binary, env, append([]string{"fence"}, args...)...)
}

func run(t testing.TB, binary string, env []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = append([]string{"HOME=" + t.TempDir()}, env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// WantText checks that each regular expression matches the text.
func WantText(t testing.TB, text string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			t.Errorf("no match for %q in:\n%s", pattern, text)
		}
	}
}
