//go:build unix

package chaos

import (
	"cmp"
	"encoding/json"
	"errors"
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
	// Handovers counts how often a resource passed from one lease to the next, summed over all resources.
	Handovers int `json:"handovers"`
	// Unknown counts operations with an unknown outcome, except those that their client cancelled on purpose.
	Unknown int `json:"unknown"`
	// Fenced counts the stale writes that a guard rejected.
	Fenced int `json:"fenced"`
	// Holds counts the leases that the Go client renewed in the background. The output calls them managed leases.
	Holds int `json:"holds,omitzero"`
	// Events counts the events that event streams delivered.
	Events int `json:"events,omitzero"`
	// StalledMS is how long the machine itself was paused or overloaded. Lost leases are excused meanwhile.
	StalledMS int64 `json:"stalled_ms,omitzero"`
	// Faults counts the injections of each kind.
	Faults map[string]int `json:"faults"`
	// Recoveries has each fault, in the order in which they were repaired.
	Recoveries []Recovery  `json:"recoveries"`
	Violations []Violation `json:"violations"`
	// Inconclusive says why a run without violations has not shown that the cluster behaves correctly. A run has passed
	// only if Violations and Inconclusive are both empty.
	Inconclusive []string `json:"inconclusive,omitzero"`
	// Warnings say what the run did not test or could not finish. A warning is not a violation.
	Warnings []string `json:"warnings,omitzero"`
	// Left lists what the run created and did not remove. A leftover is not a violation.
	Left []Leftover `json:"left,omitzero"`
	// Folder is set unless the run has passed. It holds this summary, the history, the logs and a timeline.
	Folder string `json:"folder,omitzero"`
}

// Recovery measures the effect of one fault.
type Recovery struct {
	Fault string `json:"fault"`
	AtMS  int64  `json:"at_ms"` // when the fault began, counted from the start of the run
	// OutageMS is the longest time during the fault and the recovery in which no request succeeded.
	OutageMS int64 `json:"outage_ms"`
	// RecoveryMS is the time from the repair until all nodes were ready voters.
	RecoveryMS int64 `json:"recovery_ms,omitzero"`
	// LeasesLost counts the leases that a Go client lost although it was renewing them. It omits leases that the
	// workload revoked, or whose holder it disconnected on purpose.
	LeasesLost int `json:"leases_lost"`
	// Inconclusive, if set, says why the fault proved nothing about availability.
	Inconclusive string `json:"inconclusive,omitzero"`
}

// check searches the run's recorded operations for violations. It saves those operations and the run's summary in the
// run's directory.
func (r *run) check(load Load, left []Leftover) (Summary, error) {
	records := r.history.Records()
	slices.SortStableFunc(records, func(a, b Record) int { return cmp.Compare(a.Return, b.Return) })
	s := summarize(records, r.Tolerate...)
	s.Seed, s.DurationMS = r.Seed, r.Duration.Milliseconds()
	if ids := r.history.clusters; r.existing != nil && len(ids) > 1 {
		r.warn("the endpoints lead to different clusters, with the IDs " + strings.Join(ids, " and "))
	}
	s.Warnings, s.Left = r.warnings, left
	r.judge(&s, load, records)
	if len(s.Violations)+len(s.Inconclusive) > 0 {
		s.Folder = r.Dir
	}
	summary, err := json.Marshal(s)
	err = errors.Join(
		err,
		os.WriteFile(filepath.Join(r.Dir, "summary.json"), summary, 0o644),
		SaveRecords(filepath.Join(r.Dir, "history.jsonl"), records),
	)
	if s.Folder != "" {
		var violating []Record
		for _, v := range s.Violations {
			violating = append(violating, v.Records...)
		}
		err = errors.Join(err, history.SaveTimeline(filepath.Join(r.Dir, "timeline.html"),
			records, violating))
	}
	return s, err
}

func recoveryOf(fault *Record, effect history.Effect, outages history.Outages, tolerate []string) Recovery {
	const ms = int64(time.Millisecond)
	_, longest := outages.During(fault.Invoke, fault.Return+fault.RecoveryMs*ms)
	r := Recovery{
		Fault: fault.Name, AtMS: fault.Invoke / ms, OutageMS: longest / ms, RecoveryMS: fault.RecoveryMs,
		LeasesLost: effect.Lost,
	}
	switch {
	case fault.Outcome != OK && slices.Contains(tolerate, fault.Name):
		r.Inconclusive = "the command failed"
	case effect.Stalled:
		r.Inconclusive = "the test machine stalled"
	case fault.Tolerated && effect.Held+effect.Lost == 0:
		r.Inconclusive = "no client held a lease"
	}
	return r
}

func summarize(records []Record, tolerate ...string) Summary {
	s := Summary{Faults: map[string]int{}, Recoveries: []Recovery{}, Violations: []Violation{}}
	outages := history.FindOutages(records)
	effects := history.Effects(records)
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
			s.Recoveries = append(s.Recoveries, recoveryOf(r, effects[len(s.Recoveries)], outages, tolerate))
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
	s.Handovers = history.Handovers(records)
	return s
}
