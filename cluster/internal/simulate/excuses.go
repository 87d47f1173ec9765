package main

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
)

// excuseCounts says how many runs used each excuse: a case in which the checker tolerates what would otherwise be a
// violation. README.md lists the excuses.
type excuseCounts map[string]int

// excuseLine matches the line in which a simulation process says whether it has used an excuse, which is a case that
// the checker tolerates. Unused excuses are printed too, so that an excuse that no run needs is noticed.
var excuseLine = regexp.MustCompile(`(?m)^excuse (\S+) (true|false)$`)

// add adds to c the excuses, or tolerated violations, that one simulation process reports in its output.
func (c excuseCounts) add(output []byte) {
	for _, match := range excuseLine.FindAllStringSubmatch(string(output), -1) {
		used := 0
		if match[2] == "true" {
			used = 1
		}
		c[match[1]] += used
	}
}

func (c excuseCounts) print(out io.Writer) {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		fmt.Fprintf(out, "excuse %s: %d runs\n", name, c[name])
	}
}
