package trace

import (
	"context"

	"github.com/highwater/highwater/fence"
)

// Findings returns a note about the triggers and the log table that a trace has created in the database, or nil if
// there are none. They exist while a trace runs, and remain after a trace was killed.
func Findings(ctx context.Context, d Database) []fence.Finding {
	drops, logs, err := readObjects(ctx, d)
	note := fence.Finding{Effect: fence.Note, Subject: "trace"}
	switch {
	case err != nil:
		note.Text = "cannot check whether one has left triggers: " + err.Error()
	case len(drops)+len(logs) == 0:
		return nil
	default:
		note.Text = "one is running or was killed, and has the triggers fence_trace_* on " + Tables(len(drops))
		for _, name := range logs {
			note.Text += ", and the table " + name
		}
		note.Text += "; to remove what a killed one has left, run highwater fence trace TARGET -- true"
	}
	return []fence.Finding{note}
}
