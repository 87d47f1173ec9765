package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSeededRuntimeFitsTheToolchain(t *testing.T) {
	if _, err := seededOverlay(t.Context()); err != nil {
		t.Errorf("seededOverlay: %v; port seededRuntime to this version of Go", err)
	}
}

// The go command is a script that refuses any overlay of the runtime.
func TestOnlyAPlainSearchRunsIfTheRuntimeDoesNotFit(t *testing.T) {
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
			_, unseeded, err := build(t.Context(), dir, options{})
			if err != nil || unseeded == nil || !strings.Contains(unseeded.Error(), c.why) {
				t.Errorf("build for a search: unseeded = %v, error = %v; want %q and no error", unseeded, err, c.why)
			}
			for flag, o := range map[string]options{"-replay": {replay: true}, "-twice": {twice: true}} {
				if _, _, err := build(t.Context(), dir, o); err == nil || !strings.Contains(err.Error(), c.why) {
					t.Errorf("build for %s: error = %v, want %q", flag, err, c.why)
				}
			}
		})
	}
}
