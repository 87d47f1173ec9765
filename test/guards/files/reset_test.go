//go:build unix

package files_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/files"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func newDirectory(t *testing.T) (string, *files.Dir) {
	path := filepath.Join(t.TempDir(), "guarded")
	must(t, files.Install(path))
	d, err := files.Open(path)
	must(t, err)
	return path, d
}

func TestResetLowersOnlyUnissuedMarks(t *testing.T) {
	path, d := newDirectory(t)
	guardtest.CheckReset(t, "file:"+path, nil, d.Seal)
}

func TestLockSealRejectsOlderTokens(t *testing.T) {
	path, d := newDirectory(t)
	guardtest.CheckLockSeal(t, "file:"+path, nil, d)
}

func TestLostMarksAreReportedUntilRaised(t *testing.T) {
	for _, gone := range []string{"fence.json", "marks", "marks/a"} {
		t.Run(gone, func(t *testing.T) {
			path, d := newDirectory(t)
			must(t, d.Write(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 50}), "a", []byte("paid")))
			must(t, os.RemoveAll(filepath.Join(path, gone)))
			if s, err := files.Status(path); s.Level != fence.LevelNone && (err == nil || !strings.Contains(err.Error(),
				"lost its marks")) {
				t.Errorf("status %+v, %v", s, err)
			}
			_, err := d.Raise(t.Context(), "", 51)
			must(t, err)
			if err := d.Seal(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 49})); !errors.Is(err,
				fence.ErrFenced) {
				t.Errorf("a stale token: %v", err)
			}
			must(t, d.Write(fence.WithToken(t.Context(), fence.Token{Resource: "b", Number: 51}), "b", nil))
			if s, err := files.Status(path); err != nil || s.Level == fence.LevelNone {
				t.Errorf("after raising: %+v, %v", s, err)
			}
		})
	}
}
