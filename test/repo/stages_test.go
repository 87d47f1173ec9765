//go:build linux

package repo

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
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

func (s stagesSandbox) environment() []string {
	return append(os.Environ(), "PATH="+s.dir+"/bin:"+os.Getenv("PATH"), "QUICK_EVENTS=")
}

func (s stagesSandbox) testAll(args string) (string, error) {
	cmd := exec.CommandContext(s.t.Context(), "bash", append([]string{s.dir + "/scripts/test-all"}, strings.Fields(args)...)...)
	cmd.Env = s.environment()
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
		{"", "\ncontainers", "\nbench", false},
		{"bench", "\nbench", "\nlint", false},
		{"kubernetes", "\nkubernetes", "\nlint", false},
		{"--ci", "\ncluster", "\nfuzz", false},
		{"--ci fuzz", "CI runs no part of stage fuzz", "STAGE", true},
		{"lnit", "unknown argument lnit", "STAGE", true},
		{"--sample=some", "--sample takes all or a whole number", "STAGE", true},
	} {
		out, err := s.testAll("--list " + c.args)
		if (err != nil) != c.fails || !strings.Contains(out, c.want) || strings.Contains(out, c.unwanted) {
			t.Errorf("test-all --list %s: %v, want %q and no %q in:\n%s", c.args, err, c.want, c.unwanted, out)
		}
	}
}

func TestFailedStageIsReportedAndLaterOnesRun(t *testing.T) {
	s := newStagesSandbox(t)
	s.write("test/simulation/stage.sh", "false\ntrue\n")
	s.write("test/cluster/stage.sh", "$ci && return\nfalse\n")
	out, err := s.testAll("--ci simulation cluster")
	want := regexp.MustCompile(`(?s)summary.*simulation +FAILED in +\d+ s, CPU.*cluster +passed.*failed stages: simulation\n`)
	if err == nil || !want.MatchString(out) {
		t.Errorf("test-all returned %v, want a failure and output that matches %s:\n%s", err, want, out)
	}
}

// A stage runs the tests below its directory, so one without a script or a row would be left out in silence.
func TestEveryDirectoryIsAStage(t *testing.T) {
	entries, err := os.ReadDir(testkit.Path("test"))
	testkit.Must(t, err)
	var directories []string
	for _, entry := range entries {
		if entry.IsDir() && entry.Name() != "internal" && entry.Name() != "_artifacts" {
			directories = append(directories, entry.Name())
			testkit.Read(t, "test/"+entry.Name()+"/stage.sh")
		}
	}
	stages := strings.Fields(newStagesSandbox(t).listed("") + " bench") // which runs only if it is named
	if slices.Sort(stages); !slices.Equal(stages, directories) {
		t.Errorf("scripts/test-stages has the stages %q, want the directories %q", stages, directories)
	}
	for name := range repositoryFiles(t, "_test.go") {
		if strings.HasPrefix(name, "test/internal/") {
			t.Errorf("no stage runs %s", name)
		}
	}
}

// The go command leaves nested modules out of ./..., so a stage must name each.
func TestEveryModuleWithTestsIsNamedByAStage(t *testing.T) {
	var scripts string
	for _, text := range repositoryFiles(t, "/stage.sh") {
		scripts += text
	}
	modules := repositoryFiles(t, "go.mod")
	for name := range repositoryFiles(t, "_test.go") {
		module := path.Dir(name)
		for modules[path.Join(module, "go.mod")] == "" {
			module = path.Dir(module)
		}
		if !strings.Contains(scripts, "go_test "+module+" ") {
			t.Errorf("no stage runs go_test in %s, which has %s", module, name)
		}
	}
}

// A stand-in for the go command records what is vetted.
func TestKubernetesModulesAreLintedAfterAChangeAndInTheFullStage(t *testing.T) {
	s := newStagesSandbox(t)
	for _, name := range []string{"scripts/install-test-tools", "bin/gofmt", "bin/shellcheck", "bin/actionlint"} {
		s.write(name, "#!/bin/sh\n")
	}
	s.write("bin/id", "#!/bin/sh\necho 0\n")
	s.write("bin/go", `#!/bin/bash
case "$*" in
  *" vet "*) echo "vetted $2" ;;
esac`)
	s.write("test/lint/stage.sh", testkit.Read(t, "test/lint/stage.sh"))
	s.write("scripts/lint-go", testkit.Read(t, "scripts/lint-go"))
	s.write("scripts/new", "#!/bin/sh\n")
	s.write("kube/go.mod", "require github.com/highwater/highwater v0.1.0\nrequire k8s.io/api v0.37.0\n")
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
		if err != nil || strings.Contains(out, "vetted kube\n") != linted || !strings.Contains(out, "vetted .\n") {
			t.Errorf("%s, test-all %s returned %v, want kube linted: %t\n%s", when, args, err, linted, out)
		}
	}
	s.write("kube/doc.go", "// See guide.md.\n")
	commit("kube/a.go")
	want("without the release in the history", "--ci lint", true)
	s.git("tag latest")
	s.write("kube/go.mod", "require github.com/highwater/highwater v0.2.0\nrequire k8s.io/api v0.37.0\n")
	commit("client/a.go")
	want("after a release and a change elsewhere", "--ci lint", false)
	want("in full", "lint", true)
	s.write("kube/doc.go", "// See README.md.\n")
	commit("kube/README.md")
	want("after a change of only a page, and of a comment that names one", "--ci lint", false)
	s.write("kube/b.go", "package kube\n")
	want("with an untracked file", "--ci lint", true)
	commit("kube/b.go")
	commit("client/b.go")
	want("after a change before main's last commit", "--ci lint", true)
}
