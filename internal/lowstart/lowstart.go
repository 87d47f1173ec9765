// Package lowstart defines the error for starting a sequence at a value that is too low, because it may have been
// issued already.
package lowstart

import (
	"fmt"

	"github.com/highwater/highwater/lease"
)

// detail is the format of the error's text. It must never change: nodes store it under idempotency keys, and Restore
// parses it.
const detail = "must be an integer from %d to %d: smaller values may have been issued"

// Refusal returns the error for starting a sequence at a value below lowest.
func Refusal(lowest lease.Token) *lease.Error {
	e := lease.BadRequest("start", detail, lowest, lease.MaxToken)
	e.LowestStart = lowest
	return e
}

// Restore sets e.LowestStart from the text of a [Refusal] that another node has stored or forwarded. The encoding of
// errors lacks that field, and adding it would need a new format version (feature level) for the whole cluster.
func Restore(e *lease.Error) {
	if e.Field != "start" || e.LowestStart != 0 {
		return
	}
	var lowest, highest lease.Token
	if _, err := fmt.Sscanf(e.Detail, detail, &lowest, &highest); err == nil {
		e.LowestStart = lowest
	}
}
