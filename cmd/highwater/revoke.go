package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

type revoke struct {
	clientFlags
	Name   string   `arg:"" help:"Resource name."`
	Token  tokenArg `placeholder:"N" help:"Revoke only this token. Default: the current holder's."`
	Reason string   `help:"Reason to record, up to 256 bytes."`
}

func (r *revoke) Validate() error {
	if err := checkName("NAME", r.Name); err != nil || r.Name == "" {
		return err
	}
	err := lease.RevokeRequest{Resource: r.Name, Reason: r.Reason}.Check()
	if bad, ok := err.(*lease.Error); ok {
		return lease.BadRequest("--"+bad.Field, "%s", bad.Detail)
	}
	return nil
}

// Run revokes exactly the lease or minimum hold that it has shown, or the token that --token names.
func (r *revoke) Run(ctx context.Context, c *client.Client, out *streams) error {
	token := lease.Token(r.Token)
	held, err := c.Get(ctx, r.Name) // with --token, the lease is needed only for the output
	record, isRecord := recordOf(held)
	if token == 0 {
		switch vacant, _ := errors.AsType[*lease.Error](err); {
		// The lease only stores a fact, such as a job's success, and no process holds it. So print no holder.
		case isRecord:
			token = held.Token
		case err == nil:
			token = held.Token
			out.note("%s is held by %s with token %d", held.Resource, held.Holder, held.Token)
		case vacant != nil && vacant.Reason == lease.ReasonMinHold:
			token = vacant.CurrentToken
			out.note("%s is in the minimum hold of token %d for another %v", r.Name, token, vacant.Remaining)
		case vacant != nil && vacant.Reason == lease.ReasonLockDelay:
			vacant.Procedure = "wait until it ends; a lock delay cannot be revoked"
			return err
		default:
			return err
		}
	}
	before, _ := c.Token(ctx, token) // only for the output; Revoke reports any problem with the token
	revoked, err := c.Revoke(ctx, lease.RevokeRequest{Resource: r.Name, Token: token, Reason: r.Reason})
	if err != nil {
		return err
	}
	if held.Token == token && isRecord {
		// The lease only stored a fact, such as a job's success. Replace the usual note about fencing its holder.
		revoked.Note = record.revocation()
		return out.print(revoked, func(w io.Writer) { fmt.Fprintf(w, "revoked token %d\n%s\n", token, printable.Line(revoked.Note)) })
	}
	state := before.State
	// Read the token's state again, so that the output says what was revoked. If the lease ended between the first read
	// and the revocation, only its minimum hold was revoked.
	if state == lease.StateCurrent && before.MinHoldRemaining > 0 {
		if after, err := c.Token(ctx, token); err == nil && after.State != lease.StateRevoked {
			state = after.State
		}
	}
	delay := held.LockDelay
	if held.Token != token || state != lease.StateCurrent {
		delay = lockDelayLeft(ctx, c, r.Name)
	}
	view := struct {
		wire.Revoked
		LockDelayMS int64 `json:"lock_delay_ms,omitzero"`
		Restored    bool  `json:"restored,omitzero"`
	}{revoked, delay.Milliseconds(), before.Restored}
	return out.print(view, func(w io.Writer) {
		if state == "" || state == lease.StateCurrent {
			fmt.Fprintf(w, "revoked token %d\n", revoked.Token)
			if before.MinHoldRemaining > 0 {
				fmt.Fprintf(w, "ended its minimum hold too, which had %v left, so a scheduled job can run twice in this period\n", before.MinHoldRemaining)
			}
		} else {
			fmt.Fprintf(w, "ended the minimum hold of token %d, whose lease had already ended\n", revoked.Token)
		}
		if len(before.Resources) > 1 {
			fmt.Fprintf(w, "it covered %d resources: %s\n", len(before.Resources), strings.Join(before.Resources, ", "))
		}
		if before.Restored {
			fmt.Fprintln(w, "the lease was from before a restore, and its holder may still be working")
		}
		if delay > 0 {
			fmt.Fprintf(w, "nobody can acquire it for %v, because its lock delay cannot be revoked\n", delay)
		}
		fmt.Fprintln(w, revoked.Note)
	})
}

// lockDelayLeft returns the rest of a resource's lock delay, or zero. A read reports the delay only if the resource is
// not also in a minimum hold.
func lockDelayLeft(ctx context.Context, c *client.Client, resource string) time.Duration {
	_, err := c.Get(ctx, resource)
	if vacant, ok := errors.AsType[*lease.Error](err); ok && vacant.Reason == lease.ReasonLockDelay {
		return vacant.Remaining
	}
	return 0
}
