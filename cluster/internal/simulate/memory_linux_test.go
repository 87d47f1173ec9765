package main

import (
	"strings"
	"testing"
	"time"
)

func TestRunThatExceedsTheMemoryLimitIsStopped(t *testing.T) {
	const grow = `exec awk 'BEGIN { for (s = "x"; length(s) < 2^25;) s = s s; getline < "never" }'`
	o := options{workers: 1, runs: 4, hang: time.Minute, memory: 16 << 20}
	printed, _ := searchWith(t, o, "mkfifo ../never; cd ..; "+grow)
	if want := ": memory: the run used more than 16 MiB\n"; !strings.Contains(printed, want) ||
		!strings.HasSuffix(printed, "\n4 runs, 1 violations\n") {
		t.Errorf("the search printed:\n%s\nwant %q for one of 4 runs", printed, want)
	}
}
