// Package testbin builds highwater binaries for tests. They are kept in Go's build cache directory, so that
// test packages share one build. Each is named "highwater" and is alone in its directory, which may go on PATH.
package testbin

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/lockedfile"

	"github.com/highwater/highwater/internal/testkit"
)

// Releases are the commits whose stored data every later version must open, oldest first. Scripts read this line.
var Releases = []string{"f211aba", "3592315", "05ffddf", "3a977b4", "705c7e0", "be07ee1", "bc50949", "c39e614", "5a944da", "4281ba7", "d2492c0", "1937033", "ddd7e4d", "053a71c", "2cf3f17", "0c550f8", "27f73b5", "b972c22"}

// OldestCommit is the commit of version.Oldest.
const OldestCommit = "b972c22"

// Supported are the Releases that may run beside this checkout. Tests build no others.
var Supported = Releases[slices.Index(Releases, OldestCommit):]

// Opened returns the Releases whose stored data a test should open. That is all of them in the slow tests (build tag
// slow), and otherwise only the first and the latest.
func Opened(t testing.TB) []string {
	ends := []string{Releases[0], Latest()}
	return testkit.ByTier(t, ends, ends, Releases)
}

// Latest returns the commit of the latest release.
func Latest() string { return Releases[len(Releases)-1] }

// VersionOf returns the version under which the changelog lists a released commit.
func VersionOf(t testing.TB, commit string) string {
	t.Helper()
	section := regexp.MustCompile(`(?m)^## (v\S+)\n\nReleased as commit ` + commit)
	match := section.FindStringSubmatch(testkit.Read(t, "CHANGELOG.md"))
	if match == nil {
		t.Fatalf("CHANGELOG.md has no release with the commit %s", commit)
	}
	return match[1]
}

// Current returns the path of a binary built from this checkout. It skips the test under -short.
func Current(t testing.TB) string {
	t.Helper()
	testkit.SkipIfShort(t, "builds the binary")
	path, err := current()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Oldest returns the path of a binary of version.Oldest. It requires git and the repository's history, and skips the
// test under -short.
func Oldest(t testing.TB) string {
	t.Helper()
	return ReleasedAt(t, OldestCommit)
}

// EachSupported runs test as a parallel subtest with the binary of each of [Supported].
func EachSupported(t *testing.T, test func(t *testing.T, binary string)) {
	Each(t, Supported, func(t *testing.T, commit string) { test(t, ReleasedAt(t, commit)) })
}

// ReleasedAt returns the path of a binary built from a commit. It requires git and the repository's history, and skips
// the test under -short. For a release that is not among [Supported], use [Stored].
func ReleasedAt(t testing.TB, commit string) string {
	t.Helper()
	testkit.SkipIfShort(t, "requires the git history")
	if slices.Contains(Releases, commit) && !slices.Contains(Supported, commit) {
		t.Fatalf("release %s is too old to run beside this one; test what it has stored, with testbin.Stored", commit)
	}
	path, err := released(commit)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var current = sync.OnceValues(func() (string, error) {
	root := testkit.Path(".")
	name := fmt.Sprintf("checkout-%.6x", sha256.Sum256([]byte(root)))
	// Build even if the binary exists. That is cheap, because go build leaves an up-to-date binary in place.
	return locked(name, func(path string) error { return build(root, path, "") })
})

func released(commit string) (string, error) {
	return locked(commit, func(path string) error {
		if _, err := run(path, "version"); err == nil {
			return nil
		}
		source, err := unpack(commit, filepath.Dir(filepath.Dir(path)))
		if err != nil {
			return err
		}
		return build(source, path, "-X main.releaseVersion="+commit)
	})
}

// unpack returns the directory under parent that holds a commit's source. scripts/apidiff uses the same directory, so
// that Go compiles a release once for both.
func unpack(commit, parent string) (string, error) {
	root := testkit.Path(".")
	hash, err := run("git", "-C", root, "rev-parse", "--verify", commit+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("%w\nin a shallow clone, run git fetch --unshallow", err)
	}
	source := filepath.Join(parent, "source-"+hash)
	partial, err := os.MkdirTemp(parent, "partial-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(partial)
	archive := filepath.Join(partial, "source.tar")
	if _, err := run("git", "-C", root, "archive", "--prefix=source/", "-o", archive, hash); err != nil {
		return "", err
	}
	if _, err := run("tar", "-xf", archive, "-C", partial); err != nil {
		return "", err
	}
	if err := os.Rename(filepath.Join(partial, "source"), source); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return source, nil
}

// locked calls update with the path of the named binary, in one process at a time.
func locked(name string, update func(path string) error) (string, error) {
	cache, err := run("go", "env", "GOCACHE")
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "highwater-testbin", name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	unlock, err := lockedfile.MutexAt(dir + ".lock").Lock()
	if err != nil {
		return "", err
	}
	defer unlock()
	path := filepath.Join(dir, "highwater")
	return path, update(path)
}

func build(source, path, ldflags string) error {
	// Go compiles the main package again for each text of -ldflags, so this spells it as scripts/test-stages does.
	ldflags = strings.TrimSpace("-ldflags=-w " + ldflags)
	_, err := run("go", "build", "-C", source, "-buildvcs=false", ldflags, "-o", path, "./cmd/highwater")
	return err
}

func run(name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
