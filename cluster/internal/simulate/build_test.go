package main

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// The go command is a script that refuses any overlay of the runtime.
func TestWorkerIsBuiltWithoutReplayIfTheRuntimeDoesNotFit(t *testing.T) {
	root, err := runGo(t.Context(), "env", "GOROOT")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ root, why string }{
		"other source": {t.TempDir(), "0 occurrences"},
		"build fails":  {root, "refused"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			script := "#!/bin/sh\n[ $1 = env ] && exec echo '" + c.root + "'\n" +
				"if grep -q runtime '" + dir + "/overlay.json'; then echo refused >&2; exit 1; fi\n"
			if err := os.WriteFile(filepath.Join(dir, "go"), []byte(script), 0o755); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
			_, unseeded, err := build(t.Context(), dir, "")
			if err != nil || unseeded == nil {
				t.Fatalf("unseeded: %v; error: %v", unseeded, err)
			}
			// Go 1.26 is the version that the edits must fit.
			if strings.HasPrefix(runtime.Version(), "go1.26") && !strings.Contains(unseeded.Error(), c.why) {
				t.Errorf("got %q, want %q", unseeded, c.why)
			}
		})
	}
}
