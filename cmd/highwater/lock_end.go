package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/cmd/highwater/internal/supervisor"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// endOf explains why the supervisor terminated the job, or did not start it.
func (l lockJob) endOf(held *client.Held, result supervisor.Result) error {
	atLimit := errors.Is(context.Cause(held.Context()), client.ErrMaxHold)
	switch {
	case !result.Started && atLimit:
		detail := fmt.Sprintf("the lease reached its --max-hold of %v before it could be used", l.MaxHold)
		return &lease.Error{Code: lease.CodeNoLeader, Detail: detail}
	case !result.Started:
		return errEndedEarly
	}
	terminated, left := "the command was terminated", result.LeftBehind
	if left != nil {
		terminated = fmt.Sprintf("the process %q (PID %d) was terminated", left.Name, left.PID)
	}
	err := lossOf(held, terminated)
	if atLimit {
		detail := fmt.Sprintf("the lease has reached its --max-hold of %v, so %s", l.MaxHold, terminated)
		err = &lease.Error{Code: lease.CodeLeaseLost, Detail: detail}
	}
	if left == nil {
		return err
	}
	advice := fmt.Sprintf("the command had exited with %d, but left %q behind, and lock keeps the lease for such processes; "+
		"start a daemon with setsid, because nohup does not detach it", left.Code, left.Name)
	if other := hint.Of(err); other != "" {
		advice += "; " + other
	}
	return hint.With(err, "%s", advice)
}

// lossOf explains why the supervisor terminated the job. The supervisor acts shortly before the lease's deadline, so
// the client may not have reported the loss yet. terminated is the part of the message that says what was terminated.
func lossOf(held *client.Held, terminated string) error {
	failure := held.RenewalError()
	loss := context.Cause(held.Context())
	if !errors.Is(loss, lease.ErrLeaseLost) {
		detail := "not renewed in time, so " + terminated
		if failure != nil {
			detail += "; the last renewal failed: " + errtext.Explain(failure)
		} else {
			detail += "; no node responded to the renewal"
		}
		loss = &lease.Error{Code: lease.CodeLeaseLost, Detail: detail}
	}
	if errors.Is(failure, &lease.Error{Code: lease.CodeUnauthenticated}) && setting.APIKey() != "" {
		return hint.With(loss, "if HIGHWATER_API_KEY is a token that expires, use HIGHWATER_API_KEY_FILE instead, "+
			"and keep that file up to date")
	} else if h := remedy(failure); h != "" && !errors.Is(failure, lease.ErrOutcomeUnknown) {
		return hint.With(loss, "%s", h)
	}
	return loss
}
