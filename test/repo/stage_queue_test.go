//go:build linux

package repo

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// replaceStages makes every stage, and the installation of the tools, run a shell command. Its files go into $out.
func (s stagesSandbox) replaceStages(stage, tools string) (out string) {
	out = s.t.TempDir()
	s.write("bin/id", "#!/bin/sh\necho 0\n")
	s.write("scripts/install-test-tools", "#!/bin/bash\nout="+out+"\n"+tools+"\n")
	s.write("scripts/test-stages", testkit.Read(s.t, "scripts/test-stages")+"out="+out+"\nrun_stage() {\n"+stage+"\n}\n")
	return out
}

// words returns the words of a file, and removes it.
func words(t *testing.T, path string) []string {
	text, _ := os.ReadFile(path)
	testkit.Must(t, os.RemoveAll(path))
	return strings.Fields(string(text))
}

func TestQueueRunsEveryStageOnceInItsSlots(t *testing.T) {
	s := newStagesSandbox(t)
	out := s.replaceStages(`
		among "$stage" "${self_sufficient[@]}" || [ -e "$out/installed" ]
		echo "$stage" >> "$out/ran"
		among "$stage" "${idle[@]}" && return
		if [[ $stage = @(machines|kubernetes) ]] && ! $ci; then
			for other in $(stages 4 queued); do has_passed "$other"; done
		fi
		# Two stages must meet at the pipe, and no third may start while they run.
		mkdir "$out/1" 2> /dev/null && mine=1 || { mkdir "$out/2" && mine=2; }
		[ "$stage" != cluster ] || cat "$out/pipe"
		[ "$stage" != repo ] || echo > "$out/pipe"
		rmdir "$out/$mine"`, `touch $out/installed`)
	testkit.Must(t, syscall.Mkfifo(out+"/pipe", 0o600))
	for _, args := range []string{"--ci", ""} {
		testkit.Must(t, os.RemoveAll(out+"/installed"))
		printed, err := s.testAll(args)
		got, want := words(t, out+"/ran"), strings.Fields(s.listed(args))
		slices.Sort(got)
		slices.Sort(want)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("test-all %s returned %v and ran %q, want %q:\n%s", args, err, got, want, printed)
		}
	}
}

func TestNoStageUsesToolsThatFailedToInstall(t *testing.T) {
	s := newStagesSandbox(t)
	out := s.replaceStages(`among "$stage" "${self_sufficient[@]}" || echo "$stage" >> "$out/ran"`, "exit 1")
	printed, err := s.testAll("--ci")
	if ran := words(t, out+"/ran"); err == nil || len(ran) != 0 {
		t.Errorf("test-all --ci returned %v and ran %q, want a failure and no such stage:\n%s", err, ran, printed)
	}
}

func TestContinueSkipsOnlyWhatHasPassedOnTheSameFiles(t *testing.T) {
	s := newStagesSandbox(t)
	out := s.replaceStages(`
		echo "$stage" >> "$out/ran"
		[ ! -e "$out/$stage" ] || . "$out/$stage"`, "")
	want := func(when, args, during, want string, passes bool) {
		t.Helper()
		testkit.Must(t, os.WriteFile(out+"/repo", []byte(during), 0o644))
		printed, err := s.testAll(args + " lint repo unit")
		if got := strings.Join(words(t, out+"/ran"), " "); got != want || (err == nil) != passes {
			t.Fatalf("%s, test-all %s returned %v and ran %q, want %q:\n%s", when, args, err, got, want, printed)
		}
	}
	want("at first", "--continue", "kill $$; kill $BASHPID", "lint repo", false)
	want("after an interruption", "--continue", "false", "repo unit", false)
	want("after a failure", "--continue", "", "repo", true)
	s.git("add .")
	s.git("commit -m same")
	want("after a commit of the same files", "--continue", "", "", true)
	want("with another sample", "--continue --sample=all", "", "lint repo unit", true)
	want("in the other tier", "--continue --ci", "", "lint repo unit", true)
	want("without the flag", "", "false", "lint repo unit", false)
	want("after a failure that followed a success", "--continue", "", "repo", true)
	s.write("untracked", "")
	want("with a new file", "--continue", "echo edit > untracked", "lint repo unit", true)
	s.write("untracked", "")
	want("after an edit during the run was undone", "--continue", "", "repo unit", true)
}

// This runs the real go test.
func TestContinueResumesWithinAStageAndTheSlowestTestsArePrinted(t *testing.T) {
	s := newStagesSandbox(t)
	s.write("slow/slow_test.go", `package slow

import (
	"testing"
	"time"
)

func TestSlow(*testing.T) { time.Sleep(20 * time.Millisecond) }
`)
	out := s.replaceStages(`go_test . ./slow; HIGHWATER_VARIANT=1 go_test . ./slow; [ -e "$out/passes" ]`, "")
	printed, err := s.testAll("repo")
	if err == nil || strings.Count(printed, "DONE 1 tests") != 2 {
		t.Fatalf("test-all repo returned %v, want a failure after two runs of go test:\n%s", err, printed)
	}
	testkit.Must(t, os.WriteFile(filepath.Join(out, "passes"), nil, 0o644))
	printed, err = s.testAll("--continue repo")
	want := regexp.MustCompile(`(already passed in .: go test ./slow\n){2}(?s:.*)== slowest tests\nslow TestSlow \d`)
	if err != nil || !want.MatchString(printed) {
		t.Errorf("test-all --continue repo returned %v, want output that matches %s:\n%s", err, want, printed)
	}
}

// This runs the real go test.
func TestStageContinuesAfterAFailedTestAndThenFails(t *testing.T) {
	s := newStagesSandbox(t)
	s.write("bad/bad_test.go", "package bad\n\nimport \"testing\"\n\nfunc TestBad(t *testing.T) { t.Fail() }\n")
	s.write("good/good_test.go", "package good\n\nimport \"testing\"\n\nfunc TestGood(*testing.T) {}\n")
	s.replaceStages(`go_test . ./bad; go_test . ./good`, "")
	for _, second := range []string{`ok\s+sandbox/good`, `already passed in .: go test ./good`} {
		printed, err := s.testAll("--continue repo")
		want := regexp.MustCompile(`(?s)FAIL: bad TestBad.*` + second + `.*failed stages: repo`)
		if err == nil || !want.MatchString(printed) {
			t.Errorf("test-all --continue repo returned %v, want a failure and output that matches %s:\n%s", err, want, printed)
		}
	}
}

// This runs the real go test, which passes if only the parent of a subtest matches.
func TestStageFailsIfAPartOfItsPatternMatchesNoTest(t *testing.T) {
	s := newStagesSandbox(t)
	s.write("blocks/blocks_test.go", `package blocks

import "testing"

func TestBlocks(t *testing.T) {
	t.Run("go", func(t *testing.T) {
		t.Run("sweep/mysql", func(*testing.T) {})
		t.Run("generated/sqlite", func(*testing.T) {})
	})
}

func TestSwap(*testing.T) {}
`)
	s.write("empty/empty_test.go", "package empty\n")
	for args, unmatched := range map[string]string{
		"./blocks -run 'Blocks/./sweep/mysql|^TestSwap$'": "",
		"./blocks -run 'Blocks/./sweep/sqlite|Swap'":      "Blocks/./sweep/sqlite",
		"./blocks -run 'Blocks/./sweep/mysql|Swapped'":    "Swapped",
		"./blocks -run=Swap/.":                            "Swap/.",
		"./empty":                                         ".",
	} {
		s.replaceStages("go_test . "+args, "")
		printed, err := s.testAll("repo")
		named := strings.Contains(printed, "no test ran that matches: "+unmatched+"\n")
		if fails := unmatched != ""; (err != nil) != fails || named != fails {
			t.Errorf("a stage with go_test . %s returned %v, want %q unmatched:\n%s", args, err, unmatched, printed)
		}
	}
}

// This runs the real go test, with this checkout's test kit.
func TestCIRunsEachTestOnceInEachSize(t *testing.T) {
	s := newStagesSandbox(t)
	s.write("README.md", "go test -short ./...\n")
	for _, name := range []string{".ci/run", "internal/testkit/tier.go", "internal/testkit/tier_ci.go"} {
		s.write(name, testkit.Read(t, name))
	}
	s.write("go.mod", "module sandbox\n\ngo 1.27\n")
	s.write("plain/plain_test.go", "package plain\n\nimport \"testing\"\n\nfunc TestPlain(*testing.T) {}\n")
	out := s.replaceStages(`[ "$stage" != unit ] || beyond_quick ./plain ./tiers`, "")
	s.write("tiers/tiers_test.go", `package tiers

import (
	"fmt"
	"os"
	"testing"

	"sandbox/internal/testkit"
)

func ran(t *testing.T, size int) {
	log, _ := os.OpenFile("`+out+`/ran", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	fmt.Fprintf(log, "%s:%d\n", t.Name(), size)
}

func TestQuick(t *testing.T)    { ran(t, testkit.ByTier(t, 1, 1, 9)) }
func TestScaled(t *testing.T)   { ran(t, testkit.ByTier(t, 1, 2, 9)) }
func TestLonger(t *testing.T)   { testkit.SkipIfShort(t, "slow"); ran(t, 1) }
func TestNested(t *testing.T)   { t.Run("inner", TestLonger) }
`)
	ci := exec.CommandContext(t.Context(), "bash", s.dir+"/.ci/run")
	ci.Env = s.environment()
	testkit.Run(t, ci)
	if got, want := strings.Join(words(t, out+"/ran"), " "), "TestQuick:1 TestScaled:1 TestScaled:2 TestLonger:1 TestNested/inner:1"; got != want {
		t.Errorf(".ci/run ran %q, want %q", got, want)
	}
}
