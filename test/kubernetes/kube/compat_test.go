//go:build kubernetes

package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// oldestGuard is the commit of v0.4.0, whose guard can still be installed in a cluster.
const oldestGuard = "3a977b4"

// releasedModule returns the directory of a release's kube module.
func releasedModule(t *testing.T, release string) string {
	dir := t.TempDir()
	if out, err := exec.Command("sh", "-c", `git -C "$0" archive "$1" | tar -x -C "$2"`, testkit.Path("."), release, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return filepath.Join(dir, "kube")
}

func testTheReleasedGuardWorksAndCanBeUpgraded(t *testing.T, s *site) {
	released := *s
	released.guardFile = filepath.Join(releasedModule(t, oldestGuard), "guard.yaml")
	testALeadersWritesLeaveItsMark(t, &released)
	s.revoke(t)
	testTheSharedMarkFencesCreatesAndUntouchedObjects(t, &released)

	old, leader := s.takeOver(t), s.takeOver(t)
	s.decorateAccounts(t)
	s.revoke(t)
	must(t, mentions(s.tryToLead(t, 60), "patch it once as an administrator"))

	s.Apply(t, s.manifest(t))
	must(t, s.create(t.Context(), leader.config, "upgraded"))
	wantError(t, s.create(t.Context(), old.config, "late"), fence.ErrFenced)
	s.awaitGuard(t)
}

func testTheReleasedLibraryWorks(t *testing.T, s *site) {
	module := releasedModule(t, testbin.OldestCommit)
	must(t, os.CopyFS(filepath.Join(module, "released"), os.DirFS("testdata/released")))
	binary := build(t, module, "./released")
	s.install(t)
	old := s.takeOver(t)
	for _, name := range []string{"status", "scale", "delete"} {
		must(t, s.object(t, old.config, kinds[1], name).create())
	}
	address, _ := s.startSlowNetwork(t)
	p := start(t, nil, binary, address, s.name, s.hw.endpoints[0])
	if code := p.Wait(t); code != 0 {
		t.Fatalf("the program with the released library exited with %d, want 0", code)
	}
	wantError(t, s.create(t.Context(), old.config, "late"), fence.ErrFenced)
	must(t, s.object(t, s.takeOver(t).config, kinds[1], "scale").patch(`{"spec":{"replicas":1}}`, "scale"))
}
