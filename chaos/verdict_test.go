//go:build unix

package chaos

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/lease"
)

// between gives a successful record a start and an end, in seconds.
func between(from, to time.Duration, r Record) Record {
	r.Invoke, r.Return, r.Outcome = int64(from*time.Second), int64(to*time.Second), OK
	return r
}

// verdictOf checks a history, and describes the result.
func verdictOf(t *testing.T, r *run, workload string, records ...Record) string {
	t.Helper()
	r.Dir, r.history = t.TempDir(), NewHistory()
	for _, record := range records {
		r.history.Add(record)
	}
	s, err := r.check(Load{Workloads: []string{workload}}, nil)
	must(t, err)
	switch {
	case s.Folder == "":
		return "passed"
	case len(s.Violations) > 0:
		return fmt.Sprint("violated ", s.Violations)
	}
	return fmt.Sprint("inconclusive ", s.Inconclusive)
}

func TestToleranceMustBeShownForEachCommand(t *testing.T) {
	turn := func(name string, at time.Duration) Record {
		return between(at, at+4, Record{Op: OpFault, Name: name, Tolerated: true})
	}
	stall := func(at time.Duration) Record { return between(at, at+1, Record{Op: OpStall, WaitedMs: 200}) }
	lost := func(at time.Duration) Record {
		return between(0, at, Record{Op: OpHold, Token: 2, TTLMs: 3000, Code: lease.CodeLeaseLost})
	}
	kept, failed := between(0, 60, Record{Op: OpHold, Token: 1, TTLMs: 3000}), turn("b", 30)
	failed.Outcome, failed.Tolerated = Unknown, false
	for name, c := range map[string]struct {
		more []Record
		want string
	}{
		"no stall":                  {nil, "passed"},
		"one of two turns stalled":  {[]Record{turn("b", 30), stall(31)}, "passed"},
		"the only turn stalled":     {[]Record{stall(21)}, `inconclusive [no turn of "b"`},
		"the other turn failed":     {[]Record{stall(21), failed}, `inconclusive [no turn of "b"`},
		"an excused loss":           {[]Record{turn("b", 30), stall(31), lost(33)}, "inconclusive [leases lost while"},
		"an excused loss, no fault": {[]Record{stall(41), lost(43)}, "inconclusive [leases lost while"},
		"a loss in a failed turn":   {[]Record{failed, lost(33)}, `inconclusive ["b" may have cost`},
		"a loss, and a later stall": {[]Record{lost(13), stall(21)}, "violated [availability"},
	} {
		r := &run{Tolerate: []string{"a", "b"}, existing: &existing{}}
		if got := verdictOf(t, r, "none", append(c.more, kept, turn("a", 10), turn("b", 20))...); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: the run is %s, want %s", name, got, c.want)
		}
	}
	if got := verdictOf(t, &run{}, "none", turn("pause", 30), stall(31), lost(33)); got != "passed" {
		t.Errorf("a local run with an excused loss is %s, want passed", got)
	}
}

func TestTooFewRecordsAreAViolationUnlessTheRunExplainsThem(t *testing.T) {
	local, breaking := Config{Duration: 20 * time.Second}, Config{Duration: 20 * time.Second, Commands: []string{"stop"}}
	next := func(at time.Duration, value lease.Token) Record {
		return between(at, at, Record{Op: OpNext, Name: "s", Count: 1, First: value, Last: value})
	}
	outage := between(2, 18, Record{Op: OpFault, Name: "stop"})
	brief := between(19, 20, Record{Op: OpFault, Name: "stop"})
	tolerating := Config{Duration: 20 * time.Second, Tolerate: []string{"stop"}}
	starvation := between(2, 18, Record{Op: OpStall, Name: cpuStall, WaitedMs: 15_000})
	for name, c := range map[string]struct {
		run   *run
		cause Record
		want  string
	}{
		"an ordered outage":   {&run{Config: breaking, existing: &existing{}}, outage, "passed"},
		"an endless outage":   {&run{Config: breaking, existing: &existing{}, unrecovered: true}, outage, "violated [least: 2 successful"},
		"a short outage":      {&run{Config: breaking, existing: &existing{}}, brief, "inconclusive [2 successful"},
		"no command":          {&run{Config: local, existing: &existing{}}, next(20, 3), "violated [least: 3 successful"},
		"a tolerated fault":   {&run{Config: tolerating, existing: &existing{}}, brief, "violated [least: 2 successful"},
		"a local run":         {&run{Config: local}, outage, "violated [least: 2 successful"},
		"a starved local run": {&run{Config: local}, starvation, "inconclusive [2 successful"},
	} {
		if got := verdictOf(t, c.run, "sequences", next(1, 1), c.cause, next(19, 2)); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: the run is %s, want %s", name, got, c.want)
		}
	}
	stall := between(2, 3, Record{Op: OpStall, WaitedMs: 200})
	got := verdictOf(t, &run{Config: tolerating, existing: &existing{}}, "sequences", next(1, 1), brief, stall)
	if !strings.HasPrefix(got, "inconclusive [1 successful") {
		t.Errorf("a run with a tolerated fault and a stall is %s, want inconclusive", got)
	}
}

func TestCommandMayOutlastTheRunByFiveMinutes(t *testing.T) {
	for takes, wantCut := range map[time.Duration]bool{5 * time.Minute: false, 6 * time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			var notes []string
			config := Config{Duration: 5 * time.Second, Note: func(note string) { notes = append(notes, note) }}
			r := &run{Config: config, history: NewHistory(), existing: &existing{}}
			stop := r.setDeadlines(t.Context())
			defer stop()
			r.inject(fault{kind: "slow", inject: func(episode, context.Context) (string, error) {
				pause(r.repairCtx, takes)
				if r.repairCtx.Err() != nil {
					return "", errCutShort
				}
				return "", nil
			}}, episode{})
			cut := strings.Contains(fmt.Sprint(r.violations), `"slow" was cut short`)
			if cut != wantCut || !strings.Contains(fmt.Sprint(notes), `waiting up to 5m0s for "slow"`) {
				t.Errorf("a command of %v caused %v and the notes %q, want cut short = %t after waiting", takes, r.violations, notes, wantCut)
			}
		})
	}
}

func TestTimeoutWithoutStarvationIsAViolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := &run{Note: func(string) {}}, time.Now()
		ctx, stop := withRunningTimeout(t.Context(), repairTime)
		defer stop()
		<-ctx.Done()
		r.waitFailed(ctx, "recovery", "a node is down")
		if took := time.Since(began); took != repairTime || len(r.violations) != 1 {
			t.Errorf("the wait ended after %v with %v, want %v and a violation", took, r.violations, repairTime)
		}
	})
}
