package version

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"testing"
)

func TestPackagesCarryTheSameNumber(t *testing.T) {
	for _, p := range []struct{ file, pattern string }{
		{"deploy/helm/highwater/Chart.yaml", `(?m)^version: (\S+)`},
		{"deploy/helm/highwater/Chart.yaml", `(?m)^appVersion: v(\S+)`},
		{"clients/python/pyproject.toml", `(?m)^version = "(.*)"`},
		{"clients/typescript/package.json", `(?m)^  "version": "(.*)"`},
		{"docs/develop/typescript-client.md", `highwater-(\d\S*)\.tgz`},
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
