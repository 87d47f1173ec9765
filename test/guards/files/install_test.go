//go:build unix

package files_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/files"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestFailedInstallLeavesNothing(t *testing.T) {
	root := t.TempDir()
	if err := files.Install(filepath.Join(root, "a", "b", strings.Repeat("x", 300))); err == nil {
		t.Fatal("an overlong name was accepted")
	}
	if left, err := os.ReadDir(root); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestInstallOnNewVolume(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "volume")
	must(t, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
	must(t, files.Install(dir))
}

func TestStoredGuardOfAReleaseKeepsMarks(t *testing.T) { guardtest.EachRelease(t, upgradeFrom) }

func upgradeFrom(t *testing.T, commit string) {
	dir := testbin.Stored(t, "files", commit, func(binary, dir string) {
		guardtest.InstallWithMarks(t, binary, "file:"+dir+"/guarded", nil)
	}) + "/guarded"
	guardtest.CheckUpgrade(t, "file:"+dir, nil, func(ctx context.Context, resource string) error {
		d, err := files.Open(dir)
		must(t, err)
		return d.Write(ctx, resource, []byte("paid"))
	})
}
