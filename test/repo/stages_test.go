//go:build linux

package repo

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// stagesSandbox is a repository that has only the scripts.
type stagesSandbox struct {
	t   *testing.T
	dir string
}

func newStagesSandbox(t *testing.T) stagesSandbox {
	testkit.Requires(t, "bash", "git", "flock")
	s := stagesSandbox{t, t.TempDir()}
	for _, name := range []string{"scripts/test-all", "scripts/test-stages", "scripts/test-flags", "scripts/test-queue", ".gitignore"} {
		s.write(name, testkit.Read(t, name))
	}
	s.write("go.mod", "module sandbox\n")
	s.write("fence/internal/tests/mysql/main_test.go", "package mysql\n")
	s.git("init --initial-branch=main")
	s.git("add .")
	s.git("commit -m first")
	return s
}

func (s stagesSandbox) write(name, text string) {
	path := filepath.Join(s.dir, name)
	testkit.Must(s.t, os.MkdirAll(filepath.Dir(path), 0o755))
	// Another process writes, because a concurrent fork would keep our descriptor open and the script busy.
	cmd := exec.Command("sh", "-c", `cat > "$0" && chmod +x "$0"`, path)
	cmd.Stdin = strings.NewReader(text)
	testkit.Run(s.t, cmd)
}

func (s stagesSandbox) git(args string) {
	testkit.Run(s.t, exec.Command("sh", "-c", `git -C "$0" -c user.name=test -c user.email=test@example.com `+args, s.dir))
}

func (s stagesSandbox) testAll(args string) (string, error) {
	cmd := exec.CommandContext(s.t.Context(), "bash", append([]string{s.dir + "/scripts/test-all"}, strings.Fields(args)...)...)
	cmd.Env = append(os.Environ(), "PATH="+s.dir+"/bin:"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// listed returns the stages that the arguments choose.
func (s stagesSandbox) listed(args string) string {
	out, err := s.testAll("--list " + args)
	if err != nil {
		s.t.Fatalf("test-all --list %s: %v\n%s", args, err, out)
	}
	var stages []string
	for _, row := range regexp.MustCompile(`(?m)^([a-z-]+) +(yes|no) `).FindAllStringSubmatch(out, -1) {
		stages = append(stages, row[1])
	}
	return strings.Join(stages, " ")
}

func TestArgumentsChooseStagesOrAreRefused(t *testing.T) {
	s := newStagesSandbox(t)
	for _, c := range []struct {
		args, want, unwanted string
		fails                bool
	}{
		{"", "\ncontainers", "left out", false},
		{"kubernetes", "\nkubernetes", "\nlint", false},
		{"--ci", "\ncluster", "\nfuzz", false},
		{"--ci fuzz", "CI runs no part of stage fuzz", "STAGE", true},
		{"lnit", "unknown argument lnit", "STAGE", true},
		{"changed mian", "mian is not a commit", "STAGE", true},
		{"changed", "no file differs from main", "STAGE", false},
	} {
		out, err := s.testAll("--list " + c.args)
		if (err != nil) != c.fails || !strings.Contains(out, c.want) || strings.Contains(out, c.unwanted) {
			t.Errorf("test-all --list %s: %v, want %q and no %q in:\n%s", c.args, err, c.want, c.unwanted, out)
		}
	}
}

func TestChangedPathsChooseTheirStages(t *testing.T) {
	s := newStagesSandbox(t)
	want := func(args, want string) {
		t.Helper()
		if got := s.listed(args); got != want {
			t.Errorf("test-all %s chose %q, want %q", args, got, want)
		}
	}
	s.write("docs/a page.md", "# New\n")
	want("changed", "docs")
	s.git("switch -c work")
	s.git("add .")
	s.git("commit -m second")
	s.git("switch main")
	s.write("chaos/new.go", "package chaos\n")
	s.git("add .")
	s.git("commit -m ahead")
	s.git("switch work")
	s.git("mv fence/internal/tests/mysql/main_test.go unknown.go")
	want("changed", "lint docs server mysql")
	want("changed HEAD", "lint server mysql")
	s.write("fence/internal/tests/mysql/parse_test.go", "package mysql\n\nfunc FuzzParse(f *testing.F) {}\n")
	want("changed HEAD", "lint server mysql fuzz")
	want("--ci changed HEAD", "lint server mysql")
	s.git("update-ref refs/remotes/origin/main HEAD")
	want("changed", "lint server mysql fuzz")
}

func TestChangedPackageChoosesTheStagesOfItsImporters(t *testing.T) {
	s := newStagesSandbox(t)
	s.write("internal/durable/sync.go", "package durable\n")
	s.write("cluster/internal/storage/store.go", "package storage\n\nimport _ \"sandbox/internal/durable\"\n")
	s.write("cluster/node_test.go", "package cluster\n\nimport _ \"sandbox/cluster/internal/storage\"\n")
	s.git("add .")
	s.git("commit -m second")
	s.write("internal/durable/sync.go", "// Package durable has changed.\npackage durable\n")
	if got, want := s.listed("changed"), "lint server cluster simulation chaos compat"; got != want {
		t.Errorf("test-all changed chose %q, want %q", got, want)
	}
}

func TestFailedStageIsReportedAndLaterOnesRun(t *testing.T) {
	s := newStagesSandbox(t)
	s.write("bin/go", "#!/bin/sh\n")
	s.write("scripts/simulate", "#!/bin/sh\nexit 1\n")
	out, err := s.testAll("--ci simulation cluster")
	want := regexp.MustCompile(`(?s)summary.*simulation +FAILED in +\d+ s, CPU.*cluster +passed.*failed stages: simulation\n`)
	if err == nil || !want.MatchString(out) {
		t.Errorf("test-all returned %v, want a failure and output that matches %s:\n%s", err, want, out)
	}
}

// A stand-in for the go command lists one package in each module, and records where tests run.
func TestANewPackageOrModuleIsTestedByItsStage(t *testing.T) {
	s := newStagesSandbox(t)
	s.write("cluster/extra/go.mod", "module extra\n")
	s.write("bin/go", `#!/bin/bash
case "$*" in
  "-C . list "*) echo "$PWD/cluster/new/"; echo "$PWD/elsewhere/" ;;
  "-C "*" list "*) echo "$PWD/$2" ;;
  *" --jsonfile "*) echo '"Action":"pass","Test":' > "$6"; echo "tested ${*: -1} in ${PWD##*/}" ;;
esac`)
	out, err := s.testAll("--ci cluster")
	want := "tested ./cluster/new/ in " + filepath.Base(s.dir) + "\ntested ./... in extra\n"
	if err != nil || !strings.Contains(out, want) || strings.Contains(out, "elsewhere") {
		t.Errorf("test-all --ci cluster returned %v, want only %q in:\n%s", err, want, out)
	}
}

// A stand-in for the go command records what is vetted.
func TestKubernetesModulesAreLintedAfterAChangeAndInTheirFullStage(t *testing.T) {
	s := newStagesSandbox(t)
	for _, name := range []string{"scripts/install-test-tools", "bin/gofmt", "bin/shellcheck", "bin/actionlint"} {
		s.write(name, "#!/bin/sh\n")
	}
	s.write("bin/id", "#!/bin/sh\necho 0\n")
	s.write("bin/go", `#!/bin/bash
case "$*" in
  *" vet "*) echo "vetted $2" ;;
esac`)
	s.write("scripts/new", "#!/bin/sh\n")
	s.write("kube/go.mod", "require github.com/highwater/highwater v0.1.0\n")
	s.write("internal/testkit/testbin/testbin.go", `var Releases = []string{"f211aba", "latest"}`+"\n")
	s.git("tag f211aba") // the stage checks the scripts that are newer
	commit := func(path string) {
		s.write(path, "changed\n")
		s.git("add .")
		s.git("commit -m change")
	}
	want := func(when, args string, linted bool) {
		t.Helper()
		out, err := s.testAll(args)
		if err != nil || strings.Contains(out, "vetted kube/") != linted || !strings.Contains(out, "vetted .\n") {
			t.Errorf("%s, test-all %s returned %v, want kube linted: %t\n%s", when, args, err, linted, out)
		}
	}
	s.write("kube/doc.go", "// See guide.md.\n")
	commit("kube/a.go")
	want("without the release in the history", "--ci lint", true)
	s.git("tag latest")
	s.write("kube/go.mod", "require github.com/highwater/highwater v0.2.0\n")
	commit("client/a.go")
	want("after a release and a change elsewhere", "--ci lint", false)
	if out, _ := s.testAll("kubernetes"); !strings.Contains(out, "vetted kube/") { // the sandbox lacks the rest of that stage
		t.Errorf("test-all kubernetes did not lint kube:\n%s", out)
	}
	s.write("kube/doc.go", "// See README.md.\n")
	commit("kube/README.md")
	want("after a change of only a page, and of a comment that names one", "--ci lint", false)
	s.write("kube/b.go", "package kube\n")
	want("with an untracked file", "--ci lint", true)
	commit("kube/b.go")
	commit("client/b.go")
	want("after a change before main's last commit", "--ci lint", true)
}

func TestContributingIndexesEveryScript(t *testing.T) {
	scripts, err := os.ReadDir(testkit.Path("scripts"))
	testkit.Must(t, err)
	guide := testkit.Read(t, "CONTRIBUTING.md")
	for _, script := range scripts {
		if !strings.Contains(guide, "`"+script.Name()+"`") {
			t.Errorf("CONTRIBUTING.md does not list scripts/%s", script.Name())
		}
	}
}
