package testbin

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// recordInto is the directory in which tests save the files that a release writes. It is empty, except under
// scripts/record-releases, which packs that directory into this package's testdata.
var recordInto = os.Getenv("HIGHWATER_RECORD")

var recording sync.Mutex

// Stored returns a temporary directory with the files that the release at commit has written for a subject, such as
// "sqlite". It unpacks them from testdata/SUBJECT.tar.xz.
//
// scripts/record-releases creates those archives, by running the tests named TestStored…OfARelease…. Under that script,
// Stored builds the release, calls record to write the files into the empty directory dir, and then skips the rest of
// the test.
func Stored(t testing.TB, subject, commit string, record func(binary, dir string)) string {
	t.Helper()
	testkit.Requires(t, "tar", "xz")
	parent := t.TempDir()
	dir := filepath.Join(parent, commit)
	if recordInto == "" {
		archive := testkit.Path("internal/testkit/testbin/testdata/" + subject + ".tar.xz")
		testkit.Run(t, exec.Command("tar", "-xJpf", archive, "--no-same-owner", "-C", parent, commit))
		return dir
	}
	binary, err := released(commit)
	testkit.Must(t, err)
	testkit.Must(t, os.Mkdir(dir, 0o700))
	record(binary, dir)

	recording.Lock() // parallel tests can record the same subject, and so write to the same directory
	defer recording.Unlock()
	kept := filepath.Join(recordInto, subject)
	testkit.Must(t, os.RemoveAll(filepath.Join(kept, commit)))
	testkit.Must(t, os.MkdirAll(kept, 0o755))
	testkit.Run(t, exec.Command("cp", "-a", "--sparse=always", dir, kept))
	t.Skip("recorded")
	return ""
}

// StoredFile is [Stored] for a subject that is one file, whose contents record returns.
func StoredFile(t testing.TB, subject, commit string, record func(binary string) []byte) []byte {
	t.Helper()
	dir := Stored(t, subject, commit, func(binary, dir string) {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, subject), record(binary), 0o600))
	})
	content, err := os.ReadFile(filepath.Join(dir, subject))
	testkit.Must(t, err)
	return content
}

// Each runs test as a parallel subtest for each of the commits.
func Each(t *testing.T, commits []string, test func(t *testing.T, commit string)) {
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			test(t, commit)
		})
	}
}
