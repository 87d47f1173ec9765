//go:build unix

package chaos

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/lease"
)

// Summary is the result of a run.
type Summary struct {
	Seed       uint64 `json:"seed"`
	DurationMS int64  `json:"duration_ms"`
	Operations int    `json:"operations"`
	Grants     int    `json:"grants"`
	// Handovers counts changes of holder, for each resource.
	Handovers int `json:"handovers"`
	// Unknown counts operations with an unknown outcome, except those that their client cancelled on purpose.
	Unknown int `json:"unknown"`
	// Fenced counts the stale writes that a guard rejected.
	Fenced int `json:"fenced"`
	// Holds are managed leases, and Events the events that streams delivered.
	Holds  int `json:"holds,omitzero"`
	Events int `json:"events,omitzero"`
	// StalledMS is how long the machine itself was paused or overloaded. Lost leases are excused meanwhile.
	StalledMS int64 `json:"stalled_ms,omitzero"`
	// Faults counts the injections of each kind.
	Faults map[string]int `json:"faults"`
	// Recoveries has each fault, in the order in which they were repaired.
	Recoveries []Recovery  `json:"recoveries"`
	Violations []Violation `json:"violations"`
	// Warnings say what the run did not test or could not finish, and Left what it did not remove. Neither is a violation.
	Warnings []string   `json:"warnings,omitzero"`
	Left     []Leftover `json:"left,omitzero"`
	// Folder is set after a violation. It holds this summary, the history, the logs and a timeline.
	Folder string `json:"folder,omitzero"`
}

// Recovery measures the effect of one fault.
type Recovery struct {
	Fault string `json:"fault"`
	AtMS  int64  `json:"at_ms"` // since the run began
	// OutageMS is the longest time during the fault and the recovery in which no request succeeded.
	OutageMS int64 `json:"outage_ms"`
	// RecoveryMS is the time from the repair until all nodes were ready voters.
	RecoveryMS int64 `json:"recovery_ms,omitzero"`
	// LeasesLost counts the managed leases that were lost, unless they were revoked or their holder was disconnected.
	LeasesLost int `json:"leases_lost"`
	// Inconclusive, if set, says why the fault proved nothing about availability.
	Inconclusive string `json:"inconclusive,omitzero"`
}

// check checks the history, and saves it with the summary.
func (r *run) check(load Load, left []Leftover) (Summary, error) {
	records := r.history.Records()
	slices.SortStableFunc(records, func(a, b Record) int { return cmp.Compare(a.Return, b.Return) })
	s := summarize(records)
	s.Seed, s.DurationMS = r.Seed, r.Duration.Milliseconds()
	if ids := r.history.clusters; r.existing != nil && len(ids) > 1 {
		r.warn("the endpoints lead to different clusters, with the IDs " + strings.Join(ids, " and "))
	}
	s.Warnings, s.Left = r.warnings, left
	least := load.least(r.Duration)
	rules := Rules{Least: least, Late: 2 * time.Second, Availability: r.existing == nil || len(r.Tolerate) > 0}
	s.Violations = append(r.violations, Check(records, rules)...)
	seconds := int(r.Duration / time.Second)
	done := 0
	for _, n := range s.Faults {
		done += n
	}
	for _, command := range slices.Concat(r.Commands, r.Tolerate) {
		tried := slices.IndexFunc(records, func(f Record) bool { return f.Op == OpFault && f.Name == command })
		if tried >= 0 && s.Faults[command] == 0 {
			s.Violations = append(s.Violations, Violation{Invariant: "least",
				Detail: fmt.Sprintf("%q never succeeded: %s", command, records[tried].Detail)})
		} else if tried < 0 && slices.Contains(r.Tolerate, command) {
			s.Violations = append(s.Violations, Violation{Invariant: "least",
				Detail: fmt.Sprintf("%q never ran, because the run ended first", command)})
		}
	}
	injecting := r.Duration
	if r.existing != nil { // the user's cluster may take any time to recover, and no command runs meanwhile
		for _, fault := range s.Recoveries {
			injecting -= min(injecting, time.Duration(fault.RecoveryMS)*time.Millisecond)
		}
	}
	mishaps := 0 // a run with all faults and workloads must lose some responses and delay some writers
	if len(r.Endpoints)+len(r.Faults)+len(r.Workloads) == 0 && r.Clients >= 16 {
		mishaps = seconds / 30
	}
	for _, of := range []struct {
		what        string
		have, least int
	}{
		{"faults", done, min(len(r.selectedFaults()), 1+int(injecting/(20*time.Second)))},
		{"handovers", s.Handovers, min(least[OpAcquire], seconds/10)},
		{"unknown outcomes", s.Unknown, mishaps},
		{"stale writes rejected", s.Fenced, mishaps},
	} {
		if of.have < of.least {
			s.Violations = append(s.Violations, Violation{Invariant: "least",
				Detail: fmt.Sprintf("%d %s, fewer than %d required", of.have, of.what, of.least)})
		}
	}
	if len(s.Violations) > 0 {
		s.Folder = r.Dir
	}
	summary, err := json.Marshal(s)
	err = errors.Join(
		err,
		os.WriteFile(filepath.Join(r.Dir, "summary.json"), summary, 0o644),
		SaveRecords(filepath.Join(r.Dir, "history.jsonl"), records),
	)
	if len(s.Violations) > 0 {
		var violating []Record
		for _, v := range s.Violations {
			violating = append(violating, v.Records...)
		}
		err = errors.Join(err, history.SaveTimeline(filepath.Join(r.Dir, "timeline.html"),
			convert[history.Record](records), convert[history.Record](violating)))
	}
	return s, err
}

func recoveryOf(fault *Record, effect history.Effect, outages history.Outages) Recovery {
	const ms = int64(time.Millisecond)
	_, longest := outages.During(fault.Invoke, fault.Return+fault.RecoveryMs*ms)
	r := Recovery{
		Fault: fault.Name, AtMS: fault.Invoke / ms, OutageMS: longest / ms, RecoveryMS: fault.RecoveryMs,
		LeasesLost: effect.Lost,
	}
	switch {
	case effect.Stalled:
		r.Inconclusive = "the test machine stalled"
	case fault.Tolerated && effect.Held+effect.Lost == 0:
		r.Inconclusive = "no client held a lease"
	}
	return r
}

func summarize(records []Record) Summary {
	s := Summary{Faults: map[string]int{}, Recoveries: []Recovery{}, Violations: []Violation{}}
	outages := history.FindOutages(convert[history.Record](records))
	effects := history.Effects(convert[history.Record](records))
	for i := range records {
		r := &records[i]
		switch r.Op {
		case OpHold:
			s.Holds++
		case OpEvent:
			s.Events++
		case OpStall:
			s.StalledMS += time.Duration(r.Return - r.Invoke).Milliseconds()
		case OpFault:
			if r.Outcome == OK {
				s.Faults[r.Name]++
			}
			s.Recoveries = append(s.Recoveries, recoveryOf(r, effects[len(s.Recoveries)], outages))
		}
		if !history.Op(r.Op).IsRequest() {
			continue
		}
		s.Operations++
		switch {
		case r.Outcome == Unknown && r.Detail != detailGaveUp:
			s.Unknown++
		case r.Op == OpAcquire && r.Outcome == OK && !r.Replayed:
			s.Grants++
		case r.Code == lease.CodeStaleToken:
			s.Fenced++
		}
	}
	s.Handovers = history.Handovers(convert[history.Record](records))
	return s
}
