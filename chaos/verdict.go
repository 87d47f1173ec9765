//go:build unix

package chaos

import (
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/history"
)

// judge adds the violations to a summary or, if there are none, the reasons why the run is inconclusive.
func (r *run) judge(s *Summary, load Load, records []Record) {
	serving := max(0, r.Duration-r.commandOutage(records))
	rules := Rules{Least: load.least(serving), Late: 2 * time.Second, Availability: r.existing == nil || len(r.Tolerate) > 0}
	found := append(Check(records, rules),
		atLeast("handovers", s.Handovers, min(rules.Least[OpAcquire], int(serving/(10*time.Second))))...)
	s.Violations = r.violations
	if r.existing == nil {
		found = append(found, r.missingFaults(s)...)
	} else {
		s.Violations = slices.Concat(s.Violations, r.failedCommands(s, records), r.missingFaults(s))
	}
	// Too few successful requests are normally a violation. The shortfall only makes the run inconclusive if the run
	// lacked CPU time, or if the cluster was disturbed and then recovered. A disturbance is a fault from the user's
	// shell commands (Config.Commands), or a stall of this machine in a run with Config.Tolerate.
	stalledWhileTolerating := len(r.Tolerate) > 0 && s.StalledMS > 0
	disturbed := len(r.Commands) > 0 || stalledWhileTolerating
	recoveredFromDisturbance := disturbed && !r.unrecovered
	starved := len(r.inconclusive) > 0 || isStarved(timeLost(records), r.Duration)
	excused := starved || recoveredFromDisturbance
	reasons := r.inconclusive
	for _, v := range found {
		if v.Invariant == "least" && excused {
			reasons = append(reasons, v.Detail)
		} else {
			s.Violations = append(s.Violations, v)
		}
	}
	if len(s.Violations) == 0 {
		s.Inconclusive = append(reasons, r.untestedTolerance(s, records)...)
	}
}

func atLeast(what string, have, least int) []Violation {
	if have >= least {
		return nil
	}
	return []Violation{{Invariant: "least", Detail: fmt.Sprintf("%d %s, fewer than %d required", have, what, least)}}
}

// commandOutage returns for how long the cluster did not serve because of the faults that the user's shell commands
// (Config.Commands) injected. It returns 0 if the cluster did not recover from the last fault.
func (r *run) commandOutage(records []Record) (sum time.Duration) {
	if len(r.Commands) == 0 || r.unrecovered {
		return 0
	}
	outages := history.FindOutages(records)
	for i := range records {
		if f := &records[i]; f.Op == OpFault && slices.Contains(r.Commands, f.Name) {
			total, _ := outages.During(f.Invoke, f.Return+f.RecoveryMs*int64(time.Millisecond))
			sum += time.Duration(total)
		}
	}
	return sum
}

// failedCommands checks the user's shell commands that inject faults (Config.Commands and Config.Tolerate). It returns
// a violation for each command that ran but never succeeded, and for each in Config.Tolerate that never ran.
func (r *run) failedCommands(s *Summary, records []Record) (found []Violation) {
	for _, command := range slices.Concat(r.Commands, r.Tolerate) {
		tried := slices.IndexFunc(records, func(f Record) bool { return f.Op == OpFault && f.Name == command })
		if tried >= 0 && s.Faults[command] == 0 {
			found = append(found, Violation{Invariant: "least",
				Detail: fmt.Sprintf("%q never succeeded: %s", command, records[tried].Detail)})
		} else if tried < 0 && slices.Contains(r.Tolerate, command) {
			found = append(found, Violation{Invariant: "least",
				Detail: fmt.Sprintf("%q never ran, because the run ended first", command)})
		}
	}
	return found
}

// missingFaults returns violations if the run injected too few faults, or if they caused too few unknown outcomes and
// rejected stale writes. Such a run has tested too little.
func (r *run) missingFaults(s *Summary) []Violation {
	done := 0
	for _, n := range s.Faults {
		done += n
	}
	injecting := r.Duration
	// Count only the time in which faults could be injected. An existing cluster may take any time to recover from a
	// fault, and no fault command runs meanwhile.
	if r.existing != nil {
		for _, fault := range s.Recoveries {
			injecting -= min(injecting, time.Duration(fault.RecoveryMS)*time.Millisecond)
		}
	}
	// A full run, with all faults and workloads, must cause at least this many unknown outcomes and stale writes.
	minEffects := 0
	if len(r.Endpoints)+len(r.Faults)+len(r.Workloads) == 0 && r.Clients >= 16 {
		minEffects = int(r.Duration / (30 * time.Second))
	}
	return slices.Concat(
		atLeast("faults", done, min(len(r.selectedFaults()), 1+int(injecting/(20*time.Second)))),
		atLeast("unknown outcomes", s.Unknown, minEffects),
		atLeast("stale writes rejected", s.Fenced, minEffects),
	)
}

// untestedTolerance returns why a run without violations has still not shown that every command in Config.Tolerate
// leaves all holders their leases.
func (r *run) untestedTolerance(s *Summary, records []Record) (reasons []string) {
	if len(r.Tolerate) == 0 {
		return nil
	}
	if n := history.ExcusedLosses(records); n > 0 {
		reasons = append(reasons, fmt.Sprintf("leases lost while the test machine stalled: %d", n))
	}
	for _, command := range r.Tolerate {
		conclusive, lost := false, false
		for _, turn := range s.Recoveries {
			if turn.Fault == command {
				conclusive = conclusive || turn.Inconclusive == ""
				lost = lost || turn.LeasesLost > 0
			}
		}
		if lost {
			reasons = append(reasons, fmt.Sprintf("%q may have cost a lease", command))
		} else if !conclusive {
			reasons = append(reasons, fmt.Sprintf("no turn of %q proved anything about availability", command))
		}
	}
	return reasons
}
