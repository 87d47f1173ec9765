package main

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// searchWith runs a search whose workers are shell scripts. The run of seed 3 executes fault, and the others pass.
func searchWith(t *testing.T, o options, fault string) (printed string, s *search) {
	t.Helper()
	var out strings.Builder
	o.seed, o.keep = cmp.Or(o.seed, 1), t.TempDir()
	s = &search{options: o, seeded: true, out: &out, command: []string{"sh", "-c", `cd run; ulimit -c 0
		echo history > history.jsonl; echo evidence > nodes.log
		if [ "$HIGHWATER_SEED" = 3 ]; then ` + fault + `; fi
		echo passed "$HIGHWATER_SEED"`}}
	if err := s.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	return out.String(), s
}

func TestEveryKindOfFailureIsAViolationWithEvidence(t *testing.T) {
	for cause, fault := range map[string]string{
		"term: it fell":                       "echo 'term: it fell' > violations.txt; exit 1",
		"panic: broken":                       "echo 'panic: broken' >&2; exit 2",
		"the worker ended with exit status 0": "exit 0",
	} {
		printed, s := searchWith(t, options{workers: 2, runs: 6, hang: time.Minute}, fault)
		if !strings.Contains(printed, ": "+cause+"\n") || !strings.HasSuffix(printed, "\n6 runs, 1 violations\n") {
			t.Errorf("for %q, printed:\n%s", cause, printed)
		}
		for _, name := range []string{"nodes.log", "output.txt"} {
			if kept, _ := filepath.Glob(filepath.Join(s.keep, "3-*", name)); len(kept) != 1 {
				t.Errorf("for %q, kept %d of %s", cause, len(kept), name)
			}
		}
	}
}

func TestFirstStopsAtTheFirstViolation(t *testing.T) {
	printed, _ := searchWith(t, options{workers: 1, runs: 6, first: true, hang: time.Minute}, "exit 1")
	if !strings.HasSuffix(printed, "\n3 runs, 1 violations\n") {
		t.Errorf("printed:\n%s", printed)
	}
}

func TestSearchWithoutViolationsKeepsNothing(t *testing.T) {
	printed, s := searchWith(t, options{workers: 3, runs: 20, hang: time.Minute}, "true")
	if kept, _ := os.ReadDir(s.keep); len(kept) > 0 || !strings.HasSuffix(printed, "\n20 runs, 0 violations\n") {
		t.Errorf("kept %v, and printed:\n%s", kept, printed)
	}
}

func TestSearchCountsUsedAndUnusedExcuses(t *testing.T) {
	o := options{workers: 1, seed: 3, repeat: true, runs: 2, hang: time.Minute}
	printed, _ := searchWith(t, o, "echo excuse used true; echo excuse idle false")
	if want := "excuse idle: 0 runs\nexcuse used: 2 runs\n"; !strings.Contains(printed, want) {
		t.Errorf("the search printed:\n%swant it to contain:\n%s", printed, want)
	}
}

func TestHungRunIsStopped(t *testing.T) {
	printed, _ := searchWith(t, options{workers: 1, seed: 3, runs: 1, hang: 100 * time.Millisecond}, "exec sleep 3600")
	if !strings.Contains(printed, ": hang: ") {
		t.Errorf("printed:\n%s", printed)
	}
}

func TestReplayKeepsTheFilesAndPrintsTheHashThatTheSearchNamed(t *testing.T) {
	hash := fmt.Sprintf("history sha256 %x\n", sha256.Sum256([]byte("history\n")))
	printed, _ := searchWith(t, options{workers: 1, runs: 3, without: "withhold", hang: time.Minute}, "exit 1")
	if !strings.Contains(printed, "scripts/simulate -replay 3 -without withhold gives "+hash) {
		t.Errorf("the search printed:\n%s", printed)
	}
	o, err := parse([]string{"-replay", "3"})
	if err != nil {
		t.Fatal(err)
	}
	printed, s := searchWith(t, o, "true")
	kept, _ := filepath.Glob(filepath.Join(s.keep, "3-*", "nodes.log"))
	if len(kept) != 1 || !strings.HasSuffix(printed, hash) {
		t.Errorf("the replay kept %v, and printed:\n%s", kept, printed)
	}
}

func TestTwiceReportsARunThatDiffers(t *testing.T) {
	printed, s := searchWith(t, options{workers: 1, runs: 4, twice: true, hang: time.Minute}, "echo $$ > nodes.log")
	kept, _ := filepath.Glob(filepath.Join(s.keep, "3-*", "second", "nodes.log"))
	if !strings.Contains(printed, ": replay: ") || s.violations != 1 || len(kept) != 1 {
		t.Errorf("kept %v, and printed:\n%s", kept, printed)
	}
}

func TestTwiceReportsARunWithNothingToCompare(t *testing.T) {
	printed, s := searchWith(t, options{workers: 1, runs: 4, twice: true, hang: time.Minute}, "rm history.jsonl")
	if !strings.Contains(printed, "left no history.jsonl") || s.violations != 1 {
		t.Errorf("got %d violations, want 1 for the missing history; printed:\n%s", s.violations, printed)
	}
}

func TestBadArgumentsAreNamed(t *testing.T) {
	for args, want := range map[string]string{
		"5": "DURATION", "0s": "DURATION", "1m 2m": `"2m"`, "1m -workers 0": "-workers", "-runs -1": "-runs",
		"-hang 0s": "-hang", "-replay x": "-replay", "-replay 0": "-replay", "-replay 1 -runs 2": "-replay",
		"-without x": "withhold",
	} {
		if _, err := parse(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error about %s", args, err, want)
		}
	}
}
