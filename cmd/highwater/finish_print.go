package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/internal/shell"
)

const removePausedSetting = "If a node's settings have HIGHWATER_PAUSED, remove it once the node is resumed."

func printPlan(w io.Writer, p *recovery.Plan) {
	fmt.Fprintf(w, "The cluster is paused, and its last token is %d.\n", p.LastToken)
	for _, g := range p.Guards {
		fmt.Fprintf(w, "The highest mark of %s is %d.\n", g.Target, g.Mark)
	}
	fmt.Fprintln(w, "\nPlan:")
	if p.RaisesFloor {
		fmt.Fprintf(w, "- Raise the floor to %d: %s.\n", p.Floor, p.FloorReason)
		fmt.Fprintln(w, "- End all sessions and waits, and let every lease run out.")
		fmt.Fprintln(w, " ", describeKept(p.LeasesEnded, time.Duration(p.BlockedMS)*time.Millisecond))
	} else {
		fmt.Fprintf(w, "- Keep the floor at %d. An earlier run has raised it, and no lease from before is renewed.\n", p.Floor)
	}
	if len(p.Sequences) == 0 {
		fmt.Fprintln(w, "- Change no sequence, because the cluster knows none.")
	} else {
		fmt.Fprintln(w, "- Continue the sequences as follows:")
		table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "\tSEQUENCE\tLAST\tSTART\tACTION")
		for _, s := range p.Sequences {
			fmt.Fprintf(table, "\t%s\t%s\n", s.Name, sequenceCells(s))
		}
		table.Flush()
	}
	if len(p.RefusedStarts) > 0 {
		fmt.Fprintln(w, "\nApplications have tried to start these sequences, so each needs --sequence:", strings.Join(p.RefusedStarts, ", "))
	}
	if len(p.Overflowed) > 0 {
		fmt.Fprintf(w, "\nApplications have tried to start more sequences than could be recorded on %s, so look those up in your own data.\n",
			strings.Join(p.Overflowed, ", "))
	}
	if len(p.UnknownSequences) > 0 {
		fmt.Fprintln(w, "\nApplications have asked for these unknown sequences, which start above the floor without --sequence:",
			strings.Join(p.UnknownSequences, ", "))
	}
	fmt.Fprintln(w, "\nThis command cannot know:")
	for _, unknown := range p.CannotKnow {
		fmt.Fprintln(w, "-", unknown)
	}
}

func sequenceCells(s recovery.Sequence) string {
	last := "-"
	if s.Last != 0 {
		last = s.Last.String()
	}
	switch s.Action {
	case recovery.ActionFollow:
		return last + "\tautomatic\tcontinue above the floor"
	case recovery.ActionFreeze:
		return last + "\texplicit\tfreeze, because it needs a start"
	case recovery.ActionKeep:
		return last + "\texplicit\tnone, because it has been restarted"
	case recovery.ActionCreate:
		return fmt.Sprintf("-\tunknown\tcreate with the explicit start %d; check the name", s.Start)
	}
	return fmt.Sprintf("%s\texplicit\trestart at %d", last, s.Start)
}

func printFinished(w io.Writer, p *recovery.Plan) {
	fmt.Fprintf(w, "\nDone. Tokens continue above %d.\n", p.Floor)
	printFrozen(w, p.NeedStart)
	for _, name := range p.Unchecked {
		fmt.Fprintf(w, "unchecked: %s continues above %d; if your data has a higher value, "+
			"run this command again and add --sequence %s\n", name, p.Floor, shell.Visible(shell.Quote(name+"=START")))
	}
}

// describeKept returns a message about the leases that are still held after a restore or a recovery. resources is the
// number of held resources, and longest is the time until the last lease ends. Both figures omit leases that only store
// a fact, such as the success of a lock --once job, because such leases block no work.
func describeKept(resources int, longest time.Duration) string {
	if resources == 0 {
		return "No resource is held."
	}
	return fmt.Sprintf("Resources held: %d. Their leases cannot be renewed, and the last is over in %v. highwater revoke frees one.",
		resources, (longest + time.Second - 1).Truncate(time.Second))
}
