package conform

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
)

func TestReportEscapesUserText(t *testing.T) {
	const text = "x\nforged\u202e\x1b"
	report := Report{Resource: text, Results: []Result{{Path: text, Seen: text}}}
	report.Findings, report.Access = []fence.Finding{{Subject: text}}, []Access{{Who: text}}
	var out strings.Builder
	report.WriteText(&out)
	if n := strings.Count(out.String(), `x\u000aforged\u202e\u001b`); n != 5 {
		t.Errorf("%d of 5 values are escaped:\n%q", n, &out)
	}
}

func TestReportLabelsAWeaknessOnce(t *testing.T) {
	var report Report
	report.Findings = []fence.Finding{
		{Effect: fence.Weakens, Subject: "invoices", Kind: "warning", Text: "warning: REPLACE can delete rows"},
		{Effect: fence.Note, Subject: "guard", Kind: "warning", Text: "warning: eviction is off"},
	}
	var out strings.Builder
	report.WriteText(&out)
	for _, want := range []string{"weakens: invoices: REPLACE can delete rows", "note: guard: warning: eviction is off"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("WriteText printed:\n%s\nwant %q", &out, want)
		}
	}
}
