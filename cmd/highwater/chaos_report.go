//go:build unix

package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/chaos"
)

func printChaos(w io.Writer, s chaos.Summary) {
	fmt.Fprintf(w, "seed %d, %v: %d operations, %d grants, %d handovers, %d unknown, %d stale writes rejected\n",
		s.Seed, time.Duration(s.DurationMS)*time.Millisecond, s.Operations, s.Grants, s.Handovers, s.Unknown, s.Fenced)
	fmt.Fprintf(w, "managed leases: %d, events: %d, machine stalled: %d ms\n", s.Holds, s.Events, s.StalledMS)
	byKind, inconclusive := map[string][]chaos.Recovery{}, 0
	for _, r := range s.Recoveries {
		byKind[r.Fault] = append(byKind[r.Fault], r)
		if r.Inconclusive != "" {
			inconclusive++
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		printFaults(w, kind, s.Faults[kind], byKind[kind])
	}
	for _, warning := range s.Warnings {
		fmt.Fprintf(w, "warning: %s\n", warning)
	}
	for _, left := range s.Left {
		fmt.Fprintf(w, "left behind: %v\n", left)
	}
	for _, v := range s.Violations {
		fmt.Fprintf(w, "VIOLATED %v\n", v)
	}
	for _, why := range s.Inconclusive {
		fmt.Fprintf(w, "inconclusive: %s\n", why)
	}
	if len(s.Violations)+len(s.Inconclusive) > 0 {
		return
	}
	if inconclusive > 0 {
		fmt.Fprintf(w, "warning: %d of %d faults proved nothing about availability\n", inconclusive, len(s.Recoveries))
	}
	fmt.Fprintln(w, "no violations") // scripts match this line
}

// printFaults summarizes all attempts to inject one kind of fault.
func printFaults(w io.Writer, kind string, succeeded int, all []chaos.Recovery) {
	var outage, recovery int64
	lost, inconclusive := 0, map[string]int{}
	for _, r := range all {
		outage, recovery, lost = max(outage, r.OutageMS), max(recovery, r.RecoveryMS), lost+r.LeasesLost
		if r.Inconclusive != "" {
			inconclusive[r.Inconclusive]++
		}
	}
	fmt.Fprintf(w, "%4d × %-20s longest outage %d ms, longest recovery %d ms, leases lost: %d\n",
		succeeded, kind, outage, recovery, lost)
	for _, why := range slices.Sorted(maps.Keys(inconclusive)) {
		fmt.Fprintf(w, "       %d of %d proved nothing about availability: %s\n", inconclusive[why], len(all), why)
	}
}
