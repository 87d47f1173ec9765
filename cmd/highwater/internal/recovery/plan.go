// Package recovery has the logic of highwater finish-recovery and highwater resume. A Plan decides, without any I/O, the
// token floor, which can never be lowered, and how each sequence continues. CarryOut applies it, and Cluster resumes the nodes.
package recovery

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// LargeToken is the first number of 15 digits, which every automatic floor has.
const LargeToken lease.Token = 1e14

// ChooseStart is the hint for an error that names the lowest start value that the cluster accepts for a sequence. That value is
// not necessarily safe.
const ChooseStart = "choose a start above the highest value in your own data, because the cluster may have forgotten values"

// margin is added to the highest known token or sequence value when a recovery chooses the floor. It covers numbers
// that the lost cluster issued, but that no guard has seen.
const margin = 100_000

// Facts is what finish-recovery has read.
type Facts struct {
	lease.Recovery
	Pause     lease.Pause
	Guards    []GuardMark
	Sequences []lease.Sequence
}

// Start is the lowest value that the operator allows a sequence to issue next.
type Start struct {
	Name  string
	Value lease.Token
}

// GuardMark is the highest mark of one guard.
type GuardMark struct {
	Target string      `json:"target"`
	Mark   lease.Token `json:"highest_mark"`
}

// Plan is what finish-recovery does, and its JSON output.
type Plan struct {
	DryRun    bool        `json:"dry_run"`
	LastToken lease.Token `json:"last_token"` // the last token before the command
	Guards    []GuardMark `json:"guards"`
	// RaisesFloor is false if an earlier run has raised the floor. Raising the floor also stops renewals and freezes sequences.
	RaisesFloor bool        `json:"raises_floor"`
	Floor       lease.Token `json:"floor"`
	FloorReason string      `json:"floor_reason,omitzero"`
	LeasesEnded int         `json:"leases_ended"`
	// BlockedMS is the time until the last of the existing leases ends, unless it is released earlier. A lease's
	// resource stays unavailable until the lease ends.
	BlockedMS int64      `json:"blocked_ms"`
	Sequences []Sequence `json:"sequences"`
	NeedStart []string   `json:"need_start"`
	// Unchecked lists the sequences that continue above the floor, but may have issued higher values before. They have
	// no explicit start, --sequence does not name them, and the floor is not known to follow the clock.
	Unchecked  []string `json:"unchecked_sequences"`
	CannotKnow []string `json:"cannot_know"`
	// RefusedStarts lists the sequences that applications tried to start during the pause, except those that --sequence
	// names.
	RefusedStarts []string `json:"refused_starts"`
	// UnknownSequences lists the sequences that the cluster does not know, and from which applications requested values
	// during the pause. It omits those that --sequence names.
	UnknownSequences []string `json:"unknown_sequences"`
	// Overflowed lists the nodes on which applications tried to start too many sequences during the pause for the node
	// to remember them all. If it is not empty, RefusedStarts may be incomplete.
	Overflowed []string `json:"overflowed_nodes,omitempty"`
	// Unprotected lists the sequences that still need a start value, and of which the cluster remembers no issued
	// value. If an application starts such a sequence itself, the cluster unfreezes it, and values can repeat.
	Unprotected []string `json:"-"`
}

// Sequence is what a plan does with one sequence.
type Sequence struct {
	Name   string      `json:"name"`
	Action Action      `json:"action"`
	Last   lease.Token `json:"last,omitzero"`  // the last value, as far as the cluster remembers
	Start  lease.Token `json:"start,omitzero"` // the sequence's next value
}

// Action says how a sequence continues.
type Action string

// What a plan can do with a sequence.
const (
	ActionFollow Action = "above-floor" // the sequence has no explicit start
	ActionFreeze Action = "freeze"
	ActionStart  Action = "start"
	ActionCreate Action = "create" // the cluster does not know the sequence, so it is created
	ActionKeep   Action = "keep"   // left alone, because the sequence was started after the floor was raised
)

// Starts reports whether the plan gives the sequence a start.
func (s Sequence) Starts() bool { return s.Action == ActionStart || s.Action == ActionCreate }

// ChangesAnything is false if an earlier run has done all of the plan.
func (p *Plan) ChangesAnything() bool {
	return p.RaisesFloor || slices.ContainsFunc(p.Sequences, Sequence.Starts)
}

// LowestStarts returns the planned start values, by sequence, that are higher than the minimum that the cluster enforces
// anyway.
func (p *Plan) LowestStarts() map[string]lease.Token {
	starts := map[string]lease.Token{}
	for _, s := range p.Sequences {
		if s.Starts() && (s.Last == 0 || s.Start > s.Last+1) {
			starts[s.Name] = s.Start
		}
	}
	return starts
}

// severalStarts matches a name that is probably a list, as in invoices=40000,credits=500. Such a list is not split,
// because a name can contain all of that, and a comma can be a thousands separator.
var severalStarts = regexp.MustCompile(`=\s*\d+[,;\s]`)

// Plan returns what the recovery must do, or an error if a start or a mark cannot be right.
func (f Facts) Plan(given []Start) (*Plan, error) {
	starts := map[string]lease.Token{}
	for _, s := range given {
		starts[s.Name] = s.Value
	}
	unnamed := func(names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return starts[name] != 0 })
	}
	p := &Plan{
		LastToken: f.LastToken, Guards: f.Guards, BlockedMS: f.BlockedMS,
		RefusedStarts: unnamed(f.Pause.RefusedStarts), UnknownSequences: unnamed(f.Pause.UnknownSequences),
		Overflowed: f.Pause.Overflowed,
	}
	p.Floor, p.FloorReason = f.floor(starts)
	if p.Floor > f.MaxFloor {
		return nil, hint.With(fmt.Errorf("the floor would be %d (%s), which is far above the cluster's tokens and clocks",
			p.Floor, p.FloorReason), "a floor can never be lowered, so check that number; to repair a mark, see "+
			"docs/guards/recovery.md; if it is correct, first run highwater floor --at-least %d --force", p.Floor)
	}
	if p.RaisesFloor = !f.Finished || p.Floor > f.LastToken; p.RaisesFloor {
		p.LeasesEnded = f.Leases
	}
	for _, q := range f.Sequences {
		s := Sequence{Name: q.Name, Last: q.Last, Start: starts[q.Name]}
		delete(starts, q.Name)
		kept := f.restarted(q) && !changesStart(q, s.Start)
		switch {
		case q.Start == lease.StartAutomatic:
			s.Action = ActionFollow
			if s.Start == 0 && !FollowsClocks(f.Recovery, p.Floor) {
				p.Unchecked = append(p.Unchecked, q.Name)
			}
		case kept && !p.RaisesFloor:
			s.Action = ActionKeep
		// The sequence already got its start value during this pause. Raising the floor freezes it again, so start it
		// again after its last value.
		case kept && q.Issued:
			s.Action, s.Start = ActionStart, q.Last+1
		case s.Start == 0:
			s.Action, p.NeedStart = ActionFreeze, append(p.NeedStart, q.Name)
			if !q.Issued {
				p.Unprotected = append(p.Unprotected, q.Name)
				p.CannotKnow = append(p.CannotKnow, fmt.Sprintf("Whether an application starts %s itself. The cluster "+
					"remembers none of its values, so that would unfreeze it and repeat them. Add --sequence for it.", q.Name))
			}
		case s.Start <= q.Last:
			return nil, hint.With(lease.BadRequest("--sequence", "the start of %q must be above %d, which may have been issued",
				q.Name, q.Last), ChooseStart)
		default:
			s.Action = ActionStart
			if !q.Issued {
				p.CannotKnow = append(p.CannotKnow, fmt.Sprintf("Whether %d is below an earlier start of %s, "+
					"which has issued no value. If so, the command fails after it has raised the floor.", s.Start, q.Name))
			}
		}
		p.Sequences = append(p.Sequences, s)
	}
	for _, s := range given {
		if starts[s.Name] == 0 {
			continue
		}
		if severalStarts.MatchString(s.Name) {
			return nil, hint.With(lease.BadRequest("--sequence", "takes one NAME=START, and no sequence is named %q", s.Name),
				"repeat --sequence for each sequence; if that is one name, first create it with highwater sequence start")
		}
		p.Sequences = append(p.Sequences, Sequence{Name: s.Name, Action: ActionCreate, Start: s.Value})
		p.CannotKnow = append(p.CannotKnow, fmt.Sprintf("Whether a deleted sequence named %s had reached %d. "+
			"If so, the command fails after it has raised the floor.", s.Name, s.Value))
	}
	p.CannotKnow = append(p.CannotKnow, f.unknowns(p.Floor)...)
	return p, nil
}

// FollowsClocks reports whether a token or sequence counter that is now at n can rely on the automatic floor to be
// above every number that it issued before the data was lost. That requires that n has 15 digits, as numbers from the
// clock do, and that r has no doubt about the nodes' clocks.
func FollowsClocks(r lease.Recovery, n lease.Token) bool {
	return n >= LargeToken && r.ClockDoubt == ""
}

// restarted reports whether q was given a start value after an earlier finish-recovery had frozen it, during the same
// pause.
func (f Facts) restarted(q lease.Sequence) bool {
	return f.Finished && q.Start == lease.StartExplicit && !q.Frozen
}

// changesStart reports whether the user has given a start value for the sequence q that may differ from its next value.
// The cluster does not report the next value until q has issued a value, so until then any start counts as different.
func changesStart(q lease.Sequence, start lease.Token) bool {
	return start != 0 && !(q.Issued && start == q.Last+1)
}

// floor returns the token floor that the cluster needs, and the reason for that value. If an earlier run has finished
// the recovery, it has already added margin to the cluster's own numbers. Only a guard's mark or a start value in
// starts can then raise the floor again.
func (f Facts) floor(starts map[string]lease.Token) (floor lease.Token, reason string) {
	floor = f.LastToken
	atLeast := func(n lease.Token, format string, args ...any) {
		if n > floor {
			floor, reason = n, fmt.Sprintf(format, args...)
		}
	}
	if !f.Finished {
		atLeast(f.LastToken+margin, "the cluster's last token plus %d", margin)
	}
	for _, g := range f.Guards {
		atLeast(g.Mark+margin, "the highest mark of %s plus %d", g.Target, margin)
	}
	for _, q := range f.Sequences {
		// The user wants to correct a start value that was set during this pause. Only a frozen sequence takes a new
		// start, and only raising the floor freezes it again, so raise the floor by at least 1.
		if f.restarted(q) && changesStart(q, starts[q.Name]) {
			atLeast(f.LastToken+1, "the cluster's last token plus 1, so that %s can be restarted", q.Name)
		}
		if q.Start != lease.StartAutomatic {
			continue
		}
		// An automatic sequence continues above the floor. So the floor must exceed the sequence's last value, which
		// can be far ahead of the tokens.
		if !f.Finished {
			atLeast(q.Last+margin, "the last value of %s plus %d", q.Name, margin)
		}
		atLeast(starts[q.Name]-1, "just below the start given for %s", q.Name)
	}
	if floor >= LargeToken && (!f.Finished || floor > f.LastToken) {
		atLeast(f.AutoFloor, "the automatic floor, which follows the clocks")
	}
	return floor, reason
}

// unknowns lists what the operator must check, because neither the cluster nor a guard records it.
func (f Facts) unknowns(floor lease.Token) []string {
	unknown := []string{"Whether a sequence was given an explicit start after the recovered data was written. " +
		"Compare the sequences with your applications, and add --sequence for any that is missing or not shown as explicit."}
	if f.ClockDoubt != "" && floor >= LargeToken {
		unknown = append(unknown, "Whether the clocks are correct: "+f.ClockDoubt+".")
	}
	if !FollowsClocks(f.Recovery, floor) {
		unknown = append(unknown, fmt.Sprintf("Whether a value of an automatic sequence, listed or not, was above %d. "+
			"Add --sequence for each, with a START above the highest value in your own data.", floor),
			fmt.Sprintf("Whether any token was above %d. "+
				"If your data has one, run highwater floor --at-least with that number, and then this command again.", floor))
	}
	if len(f.Guards) == 0 {
		unknown = append(unknown, "Which tokens your guards have seen, because no --guard was given.")
	}
	for _, g := range f.Guards {
		if g.Mark == 0 {
			unknown = append(unknown, "Whether "+g.Target+" is the right guard and has kept its marks, because it has none.")
		}
	}
	return append(unknown, "Whether the holders of leases that the data lacks have stopped. Only a guard rejects their writes.")
}
