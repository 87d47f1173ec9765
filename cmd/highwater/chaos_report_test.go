//go:build unix

package main

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/chaos"
)

func TestChaosReportSaysWhatEachFaultProved(t *testing.T) {
	s := chaos.Summary{
		Faults: map[string]int{"./kill n1": 2},
		Recoveries: []chaos.Recovery{
			{Fault: "./kill n1", OutageMS: 900, RecoveryMS: 50, LeasesLost: 1},
			{Fault: "./kill n1", OutageMS: 400, RecoveryMS: 70, LeasesLost: 2, Inconclusive: "the test machine stalled"},
		},
		Warnings: []string{"a warning"},
		Left:     []chaos.Leftover{{Kind: "sequence", Name: "chaos/s", Reason: "a reason"}},
	}
	const want = `
   2 × ./kill n1            longest outage 900 ms, longest recovery 70 ms, leases lost: 3
       1 of 2 proved nothing about availability: the test machine stalled
warning: a warning
left behind: sequence chaos/s: a reason
warning: 1 of 2 faults proved nothing about availability
no violations
`
	var report strings.Builder
	printChaos(&report, s)
	if !strings.HasSuffix(report.String(), want) {
		t.Errorf("the report is\n%s\nwant it to end with%s", &report, want)
	}
	s.Recoveries = s.Recoveries[:1]
	printChaos(&report, s)
	if !strings.HasSuffix(report.String(), "a reason\nno violations\n") {
		t.Errorf("without a stall, the report is\n%s\nwant it to end with only \"no violations\"", &report)
	}
}

func TestInconclusiveChaosRunDoesNotPass(t *testing.T) {
	s := chaos.Summary{Inconclusive: []string{"a reason"}}
	var report strings.Builder
	printChaos(&report, s)
	if got := report.String(); !strings.HasSuffix(got, "inconclusive: a reason\n") || strings.Contains(got, "no violations") {
		t.Errorf("the report is\n%s\nwant the reason in place of \"no violations\"", got)
	}
	if err := chaosVerdict(s, &streams{Err: &report}); err != exitStatus(75) {
		t.Errorf("chaosVerdict returned %v, want the exit code 75", err)
	}
}
