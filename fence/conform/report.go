package conform

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

// Report is the result of a run.
type Report struct {
	Date      time.Time `json:"date"`
	Target    string    `json:"target"`
	Authority string    `json:"authority"`
	Resource  string    `json:"resource"`
	About
	Paths    []string `json:"paths"`
	Tokens   []Used   `json:"tokens"`
	Results  []Result `json:"results"`
	NotTried []string `json:"not_tried"`
	// Holds is set if the run finished and every expectation was met.
	Holds bool `json:"holds"`
}

// Used is a lease that the conformance check acquired.
type Used struct {
	Resource string      `json:"resource"`
	Token    lease.Token `json:"token"`
	Holder   string      `json:"holder"`
}

// Result is one expectation and its outcome.
type Result struct {
	// Case identifies what was checked. cases.go defines the numbers, which stay the same in every release.
	Case int `json:"case"`
	// Path names the way of writing to the store that was tried, as in [Target.Paths]. It is empty if the result
	// involves none.
	Path     string `json:"path,omitempty"`
	What     string `json:"what"`
	Expected string `json:"expected"`
	Seen     string `json:"seen"`
	OK       bool   `json:"ok"`
}

// Failed returns the results that did not meet their expectation.
func (r Report) Failed() []Result {
	return slices.DeleteFunc(slices.Clone(r.Results), func(x Result) bool { return x.OK })
}

// promises describes each enforcement level's guarantee.
var promises = map[fence.Level]string{
	fence.LevelEnforced:        "Late writes are rejected on every path, except for administrators",
	fence.LevelWhilePrivileges: "Late writes are rejected, unless someone uses a privilege to bypass the guard",
	fence.LevelCooperative:     "Late writes are rejected only for writers that use the guard",
}

// WriteText writes the report as text, with a line on which a person can sign it.
func (r Report) WriteText(w io.Writer) {
	fmt.Fprintf(w, "Conformance of a guard against late writers\n\n")
	if promise, ok := promises[r.Level]; ok && r.Holds {
		if r.Cooperative {
			fmt.Fprintln(w, "The guard is cooperative: a write without a token is not checked, unless its table is guarded.")
		}
		fmt.Fprintf(w, `%s. This requires
  that a new holder presents its token before it reads (case 38)
  after a restore of the target, before any write:     highwater fence raise %s --from-authority
  after a restore of the authority:                    highwater floor --at-least $(highwater fence floor %[2]s)

`, promise, "'"+strings.ReplaceAll(r.Target, "'", `'\''`)+"'") // quoted for the shell, as a URL may have ? and &
	} else {
		fmt.Fprintf(w, "Rejection of late writes was NOT confirmed.\n\n")
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, line := range [][2]string{
		{"date", r.Date.UTC().Format(time.RFC3339)},
		{"target", r.Target},
		{"server", r.Server},
		{"authority", r.Authority},
		{"resource", r.Resource},
		{"marks", r.Marks},
		{"level", string(r.Level)},
		{"paths", strings.Join(r.Paths, ", ")},
		{"tokens", r.tokens()},
		{"result", r.result()},
	} {
		row(table, line[0], line[1])
	}
	table.Flush()

	fmt.Fprintln(w)
	table = tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\tCASE\tPATH\tTRIED\tEXPECTED\tSEEN")
	for _, x := range r.Results {
		verdict := "ok"
		if !x.OK {
			verdict = "FAIL"
		}
		row(table, verdict, strconv.Itoa(x.Case), x.Path, x.What, x.Expected, x.Seen)
	}
	table.Flush()

	list(w, "Findings and exemptions", r.Findings, func(f fence.Finding) string {
		// Drop a prefix such as "warning: " from the text. The line already begins with a label, "broken" or "weakens",
		// which says how the finding affects the enforcement level.
		if f.Effect != fence.Note {
			f.Text = strings.TrimPrefix(f.Text, string(f.Kind)+": ")
		}
		return fmt.Sprintf("%s: %s: %s", f.Effect, f.Subject, f.Text)
	})
	if len(r.Access) > 0 {
		fmt.Fprintf(w, "\nWrite access, and the listed paths that used it:\n")
		table = tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		for _, a := range r.Access {
			row(table, "  "+a.Who, a.What, a.May, cmp.Or(a.Tried, "NOT TRIED"))
		}
		table.Flush()
	}
	list(w, "Not tried", r.NotTried, func(s string) string { return s })
	fmt.Fprintf(w, "\nResult: %s.\n", r.result())
	fmt.Fprintf(w, "\nName: ______________________________  Signature: ______________________________\n")
}

func (r Report) result() string {
	switch failed := len(r.Failed()); {
	case r.Holds:
		return fmt.Sprintf("all %d expectations hold", len(r.Results))
	case failed > 0:
		return fmt.Sprintf("%d of %d expectations do NOT hold", failed, len(r.Results))
	}
	return fmt.Sprintf("NOT finished, after %d expectations", len(r.Results))
}

func (r Report) tokens() string {
	if len(r.Tokens) == 0 {
		return "none"
	}
	return fmt.Sprintf("%d to %d, of %d leases", r.Tokens[0].Token, r.Tokens[len(r.Tokens)-1].Token, len(r.Tokens))
}

func list[T any](w io.Writer, title string, items []T, line func(T) string) {
	if len(items) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s:\n", title)
	for _, item := range items {
		fmt.Fprintf(w, "  %s\n", printable.Line(line(item)))
	}
}

// row writes escaped cells: names and error messages must not be able to forge a line of the report.
func row(w io.Writer, cells ...string) {
	for i, cell := range cells {
		cells[i] = printable.Line(cell)
	}
	fmt.Fprintln(w, strings.Join(cells, "\t"))
}
