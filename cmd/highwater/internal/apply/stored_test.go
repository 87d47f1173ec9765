package apply

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
)

// firstInit is v0.9.0, the first release with highwater init.
const firstInit = "5a944da"

// relocate replaces the directory's own path in its operator.env.
func relocate(t *testing.T, dir, from, to string) {
	path := filepath.Join(dir, "operator.env")
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(content), from, to)), 0o600))
}

// The tests on real machines read these directories too, with machinetest's AddStoredDirectory.
func TestStoredDirectoryOfAReleaseUpgradesItsStoppedCluster(t *testing.T) {
	testbin.Each(t, testbin.Releases[slices.Index(testbin.Releases, firstInit):], func(t *testing.T, commit string) {
		dir := filepath.Join(testbin.Stored(t, "cluster", commit, func(binary, parent string) {
			dir := filepath.Join(parent, "cluster")
			testkit.Run(t, exec.Command(binary, "init", "--dir", dir, "n1=10.0.0.1", "n2=10.0.0.2", "--name", "highwater.example"))
			testkit.Run(t, exec.Command(binary, "init", "--dir", dir, "n3=10.0.0.3")) // the others' files do not list it
			relocate(t, dir, dir, "/srv/cluster")
		}), "cluster")
		relocate(t, dir, "/srv/cluster", dir)
		ca, err := certs.Read(filepath.Join(dir, "certs", caFile))
		testkit.Must(t, err)

		story(t, func(s *sim) {
			time.Sleep(time.Until(ca[0].NotBefore.AddDate(0, 0, 2))) // the stored certificates are valid then
			s.dir, s.digests, s.release = dir, map[string]string{}, tooOldRelease
			s.newNodes(3)
			s.startDirectory()

			s.release = currentRelease
			upgrade := Request{Package: s.packagePath(currentRelease)}
			s.newRun(upgrade).want(version.UpgradeAdvice)
			for _, m := range s.machines {
				m.stop()
			}
			s.pass(5 * time.Second)
			upgrade.Start = s.nodeIDs()
			s.newRun(upgrade).want("")
			if again := s.newRun(upgrade).want(""); len(again.plan) > 0 {
				t.Errorf("after the upgrade, the plan is %v, want none", again.plan)
			}
		})
	})
}
