package client

import (
	"errors"
	"math"
	"time"

	"github.com/highwater/highwater/lease"
)

// ErrMaxHold matches the [context.Cause] of a lease that has reached its MaxHold. That cause also matches
// [lease.ErrLeaseLost]. ErrMaxHold tells a job that was too slow from a lease that was revoked, or lost to a failure of
// the cluster.
var ErrMaxHold = errors.New("the lease has reached its MaxHold")

// maxHoldField is the Field of the errors that concern MaxHold.
const maxHoldField = "MaxHold"

// holdLimit is the MaxHold of a lease. The zero value is no limit.
type holdLimit struct {
	length time.Duration
	since  instant // when the lease was granted, or when Held.Progress last restarted the limit
}

func (l holdLimit) left(c clock) time.Duration {
	if l.length == 0 {
		return math.MaxInt64
	}
	// Subtract the elapsed time from length. Computing the deadline, since + length, could overflow.
	return l.length + min(c.until(l.since), 0)
}

// reached returns the error with which a lease's context is cancelled once its MaxHold has passed.
func (l holdLimit) reached() error {
	detail := "the lease has reached its limit of " + l.length.String()
	return &lease.Error{Code: lease.CodeLeaseLost, Field: maxHoldField, Detail: detail, Cause: ErrMaxHold}
}

func checkMaxHold(r lease.AcquireRequest) error {
	switch {
	case r.MaxHold < 0:
		return lease.BadRequest(maxHoldField, "must be positive, or 0 for no limit, not %v", r.MaxHold)
	case r.MaxHold > 0 && r.Session != (lease.SessionID{}):
		return lease.BadRequest(maxHoldField, "cannot be combined with a session, which would keep the lease alive")
	}
	return nil
}
