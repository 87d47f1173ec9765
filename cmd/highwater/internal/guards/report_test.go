package guards

import (
	"io"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
)

func TestSummaryKeepsExemptionsAndDefects(t *testing.T) {
	report := Report{fence.LevelNone, []fence.Finding{
		{Effect: fence.Weakens, Subject: "owner", Text: "warning: is the name of a role"},
		{Effect: fence.Broken, Subject: "a\nb", Text: "has no trigger"},
		{Effect: fence.Note, Subject: "invoices", Text: "exemption: inserts", Kind: fence.KindExemption},
		{Effect: fence.Weakens, Subject: "invoices", Text: "warning: REPLACE", Kind: fence.KindWarning},
	}, nil, func(io.Writer) {}}
	const want = `level: not enforced
  broken   a\u000ab  has no trigger
  note     invoices  exemption: inserts
  weakens  invoices  REPLACE
1 more finding: see highwater fence status
`
	var out strings.Builder
	report.PrintSummary(&out)
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}
}
