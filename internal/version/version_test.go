package version

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestPackagesCarryTheSameNumber(t *testing.T) {
	for _, p := range []struct{ file, pattern string }{
		{"deploy/helm/highwater/Chart.yaml", `(?m)^version: (\S+)`},
		{"deploy/helm/highwater/Chart.yaml", `(?m)^appVersion: v(\S+)`},
		{"clients/python/pyproject.toml", `(?m)^version = "(.*)"`},
		{"clients/typescript/package.json", `(?m)^  "version": "(.*)"`},
		{"clients/typescript/README.md", `highwater-(\d\S*)\.tgz`},
		{"docs/deploy.md", `docker push REGISTRY/highwater:v(\S+)`},
		{"clients/java/spring.md", `<version>(.*)</version>`},
		{"clients/java/README.md", `highwater-jdbc</artifactId>\s*<version>(.*)</version>`},
	} {
		text, err := os.ReadFile(filepath.Join("../..", p.file))
		if err != nil {
			t.Fatal(err)
		}
		m := regexp.MustCompile(p.pattern).FindSubmatch(text)
		if m == nil {
			t.Errorf("%s has no match for %s", p.file, p.pattern)
		} else if "v"+string(m[1]) != Number {
			t.Errorf("%s has %s, but the version is %s", p.file, m[0], Number)
		}
	}
}

func TestCommitComesFromGitOrTheModuleVersion(t *testing.T) {
	const hash = "0123456789abcdef0123456789abcdef01234567"
	stamped := []debug.BuildSetting{{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: hash}}
	for _, c := range []struct {
		module   string
		settings []debug.BuildSetting
		want     string
	}{
		{"v0.0.0-20260102030405-0123456789ab+dirty", stamped, hash},
		{"v0.0.0-20260102030405-0123456789ab", nil, hash[:12]},
		{"v0.2.1-0.20260102030405-0123456789ab", nil, hash[:12]},
		{"v0.3.0", nil, ""},
		{"(devel)", nil, ""},
	} {
		if got := commitOf(&debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}); got != c.want {
			t.Errorf("module version %s: commit %q, want %q", c.module, got, c.want)
		}
	}
}

// A release cannot contain its own commit. So the commit after it adds that to testbin.Releases, and this test then
// fails until the changelog names the commit and Number has been raised.
func TestVersionIsUnreleasedAndHeadsTheChangelog(t *testing.T) {
	sections := regexp.MustCompile(`(?m)^## (v\S+)\n\n(?:Released as commit ([0-9a-f]+))?`).
		FindAllStringSubmatch(testkit.Read(t, "CHANGELOG.md"), -1)
	if len(sections) == 0 || sections[0][1] != Number {
		t.Errorf("CHANGELOG.md does not begin with a section for the current version, want the heading ## %s", Number)
	}
	var commits []string
	for _, section := range slices.Backward(sections) {
		name, commit := section[1], section[2]
		if commit == "" {
			continue
		}
		commits = append(commits, commit)
		if name == Number {
			t.Errorf("Number is %s, which was released as commit %s; want a new version", Number, commit)
		}
	}
	if !slices.Equal(commits, testbin.Releases) {
		t.Errorf("CHANGELOG.md names the released commits %q, want those of testbin.Releases, %q", commits, testbin.Releases)
	}
}

func TestOldestCommitIsThatOfTheOldestRelease(t *testing.T) {
	if got := testbin.VersionOf(t, testbin.OldestCommit); got != Oldest {
		t.Errorf("testbin.OldestCommit is %s, want %s", got, Oldest)
	}
}
