package repo

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
)

// Users of package kube get the client that it requires. A pseudo-version resolves in a repository without tags.
func TestKubeRequiresTheLatestRelease(t *testing.T) {
	testkit.SkipIfShort(t, "requires the git history")
	cmd := exec.Command("git", "log", "-1", "--abbrev=12", "--date=format-local:%Y%m%d%H%M%S", "--format=%cd-%h", testbin.Latest())
	cmd.Env = append(os.Environ(), "TZ=UTC")
	want := "github.com/highwater/highwater v0.0.0-" + strings.TrimSpace(testkit.Run(t, cmd))
	if !strings.Contains(testkit.Read(t, "kube/go.mod"), want+"\n") {
		t.Errorf("kube/go.mod does not require the latest release, want %s", want)
	}
}

func TestTagReleasesCreatesOnlyMissingTags(t *testing.T) {
	testkit.SkipIfShort(t, "requires the git history")
	clone := t.TempDir()
	git := func(args ...string) string {
		t.Helper()
		return strings.TrimSpace(testkit.Run(t, exec.Command("git", append([]string{"-C", clone}, args...)...)))
	}
	git("clone", "--quiet", "--shared", "--no-tags", "--no-checkout", testkit.Path("."), ".")
	testkit.Must(t, os.Mkdir(filepath.Join(clone, "scripts"), 0o755))
	for _, file := range []string{"scripts/tag-releases", "CHANGELOG.md"} {
		testkit.Must(t, os.WriteFile(filepath.Join(clone, file), []byte(testkit.Read(t, file)), 0o644))
	}
	script := func() *exec.Cmd { return exec.Command("bash", filepath.Join(clone, "scripts/tag-releases")) }
	wantTag := func(tag, commit string) {
		t.Helper()
		if got := git("rev-parse", tag); !strings.HasPrefix(got, commit) {
			t.Errorf("%s names %s, want %s", tag, got, commit)
		}
	}

	git("tag", "--no-sign", "v0.1.0", testbin.Latest())
	if out, err := script().CombinedOutput(); err == nil || git("tag") != "v0.1.0" {
		t.Errorf("with a wrong tag, the script printed %q and left the tags %q, want a failure and no new tag", out, git("tag"))
	}
	wantTag("v0.1.0", testbin.Latest())

	git("tag", "--delete", "v0.1.0")
	// GitHub starts no workflow for a push of more than three tags.
	if out, want := testkit.Run(t, script()), "\ngit push origin "+testbin.VersionOf(t, testbin.Latest())+"\n"; !strings.HasSuffix(out, want) {
		t.Errorf("the script printed %q, want it to end with a push of the latest release's tag alone", out)
	}
	testkit.Run(t, script())
	for _, commit := range testbin.Releases {
		wantTag(testbin.VersionOf(t, commit), commit)
	}
	wantTag("kube/"+testbin.VersionOf(t, testbin.Latest()), testbin.Latest())
	if git("tag", "--list", "kube/v0.1.0") != "" {
		t.Error("kube/v0.1.0 exists, want no tag for a release without that module")
	}
}

func TestStartNextVersionMarksTheReleaseAndRaisesTheVersion(t *testing.T) {
	testkit.SkipIfShort(t, "copies the repository")
	clone := t.TempDir()
	sh := func(script string) string {
		t.Helper()
		cmd := exec.Command("bash", "-ec", script, testkit.Path("."))
		cmd.Dir = clone
		return strings.TrimSpace(testkit.Run(t, cmd))
	}
	// Recording needs every server, and has the tests that open its files.
	commit := sh(`git -C "$0" ls-files -z -co --exclude-standard | tar -C "$0" -c --null --ignore-failed-read -T - | tar -x
		echo 'echo "$1" > recorded; [ -z "$FAIL" ]' > scripts/record-releases
		git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm release; git rev-parse HEAD`)[:7]

	if got := sh("! scripts/start-next-version " + version.Number + " 2>&1; git status --porcelain"); !strings.HasSuffix(got, "not "+version.Number) {
		t.Errorf("with the current version, the script printed %q, want a refusal and no change", got)
	}
	if got := sh("! FAIL=1 scripts/start-next-version v99.0.0 2>&1"); !strings.Contains(got, "git reset --hard") {
		t.Errorf("after a failed recording, the script printed %q, want the command that undoes its edits", got)
	}
	sh("git reset --hard; git clean -fd; scripts/start-next-version v99.0.0")
	for file, want := range map[string]string{
		"recorded":                            commit,
		"CHANGELOG.md":                        "## v99.0.0\n\nNot released yet.\n\n## " + version.Number + "\n\nReleased as commit " + commit,
		"docs/operate/upgrading.md":           "| " + version.Number + " | " + commit + " |",
		"internal/testkit/testbin/testbin.go": `"` + testbin.Latest() + `", "` + commit + `"}`,
		"kube/go.mod":                         "-" + commit,
	} {
		if !strings.Contains(sh("cat "+file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
	packages := "clients/java clients/python/pyproject.toml clients/typescript/package*.json deploy examples/spring-billing internal/version"
	if left := sh("git grep -F " + version.Number[1:] + " -- " + packages + " || true"); left != "" {
		t.Errorf("these lines keep the released version:\n%s", left)
	}
	if left := sh("git grep -E '(highwater:|tag=)" + version.Number + "' -- '*.md' || true"); left != "" {
		t.Errorf("these pages name the released image:\n%s", left)
	}
}

// If an operator and the package have both changed a configuration file, dpkg asks which to keep. An unattended upgrade
// fails at that question.
func TestPackageKeepsTheConfigurationFilesOfTheLatestRelease(t *testing.T) {
	testkit.SkipIfShort(t, "requires the git history")
	files := regexp.MustCompile(`src: (\S+),.*type: config`).FindAllStringSubmatch(testkit.Read(t, "deploy/deb/nfpm.yaml"), -1)
	if len(files) == 0 {
		t.Fatal("nfpm.yaml lists no configuration file, want at least highwater.env")
	}
	for _, file := range files {
		path := "deploy/" + file[1]
		diff := exec.Command("git", "-C", testkit.Path("."), "diff", "--diff-filter=M", testbin.Latest(), "--", path)
		if changes := testkit.Run(t, diff); changes != "" {
			t.Errorf("%s has changed since the latest release, want it unchanged, including its comments:\n%s", path, changes)
		}
	}
}
