// Package errtext describes errors to the user of a command.
package errtext

import (
	"errors"
	"fmt"
	"strings"

	"github.com/highwater/highwater/lease"
)

// Explain formats an error for the terminal.
func Explain(err error) string {
	var known *lease.Error
	if !errors.As(err, &known) {
		return err.Error()
	}
	switch known.Code {
	case lease.CodeBadRequest:
		return strings.TrimPrefix(known.Field+": "+known.Detail, ": ")
	case lease.CodeLeaseHeld:
		what := fmt.Sprintf("held by %s with token %d for another %v",
			known.Holder, known.CurrentToken, known.Remaining)
		if known.Holder == "" {
			what = fmt.Sprintf("%s: %s", known.Reason, known.Detail)
		}
		if known.Waited > 0 {
			what += fmt.Sprintf("; waited %v", known.Waited)
		}
		return what
	case lease.CodeLeaseLost, lease.CodeSessionLost:
		text := err.Error()
		if known.Reason != "" {
			text += ": " + string(known.Reason)
		}
		if known.SupersededBy != 0 {
			text += fmt.Sprintf(", superseded by token %d", known.SupersededBy)
		}
		return text
	default:
		return err.Error()
	}
}
