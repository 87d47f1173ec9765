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
		fmt.Fprintf(w, "- End all leases, sessions and waits. Resources held now: %d.\n", p.LeasesEnded)
	} else {
		fmt.Fprintf(w, "- Keep the floor at %d. An earlier run has raised it, and has ended all leases.\n", p.Floor)
	}
	if p.BlockedMS > 0 {
		fmt.Fprintf(w, "- Keep the resources of ended leases %s\n", describeBlocks(p.BlockedMS))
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
			"run this command again and add --sequence %s\n", name, p.Floor, shell.Quote(name+"=START"))
	}
}

func describeBlocks(longestMS int64) string {
	longest := (time.Duration(longestMS)*time.Millisecond + time.Second - 1).Truncate(time.Second)
	return fmt.Sprintf("blocked until their deadlines, the last for %v. highwater revoke frees one.", longest)
}
