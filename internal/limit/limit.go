// Package limit defines the cluster's limits: for each, the text of its too-busy error and its label in metrics.
package limit

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// Limit is one reason for a too-busy error.
type Limit struct {
	Label  string
	format string
	detail *regexp.Regexp // recognizes this limit by the start of an error's text
}

// All lists the limits. Several can have the same label.
var All []Limit

// The limits. Never change their texts: the errors can be stored in the replicated state as results of a batch, so all
// versions must produce the same bytes. See package storedtext.
var (
	Leases       = define("leases", storedtext.LeaseLimit)
	Sequences    = define("sequences", storedtext.SequenceLimit)
	Sessions     = define("sessions", "the limit of %d sessions is reached")
	Waiters      = define("waiters", "the limit of %d waiters is reached")
	Queue        = define("waiters", "the limit of %d waiters of one resource is reached: %s")
	Keys         = define("idempotency_keys", "the limit of %d idempotency keys is reached")
	Responses    = define("idempotency_keys", "the limit of %d MiB of stored responses is reached")
	KeyShare     = define("idempotency_keys", "API key %s has used its share of the idempotency table")
	Quota        = define("quota", storedtext.Quota)
	Memory       = define("state_memory", storedtext.MemoryLimit)
	TokenRate    = define("token_rate", storedtext.RateLimit)
	NoFloor      = define("token_floor", storedtext.NoFloor)
	FloorPending = define("token_floor", storedtext.FloorPending)
	LeaderQueue  = define("leader_queue", "the leader's request queue is full (%d MiB)")
)

func define(label, format string) Limit {
	pattern := strings.NewReplacer("%d", `\d+`, "%s", ".*").Replace(regexp.QuoteMeta(format))
	l := Limit{label, format, regexp.MustCompile("^" + pattern)}
	All = append(All, l)
	return l
}

// Reached returns the limit's error, with the delay after which a retry may succeed.
func (l Limit) Reached(retry time.Duration, args ...any) *lease.Error {
	return &lease.Error{Code: lease.CodeTooBusy, Limit: l.Label, Detail: fmt.Sprintf(l.format, args...), RetryAfter: retry}
}

// Restore sets e.Limit, the label for metrics, by recognizing the text of a too-busy error that another node has
// forwarded or stored. The encoding of errors has no field for the label. Adding one would need a new format version
// (feature level), after which a cluster could not be rolled back.
func Restore(e *lease.Error) {
	if e.Code != lease.CodeTooBusy {
		return
	}
	for _, l := range All {
		if l.detail.MatchString(e.Detail) {
			e.Limit = l.Label
			return
		}
	}
}
