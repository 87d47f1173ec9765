package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/highwater/highwater/client"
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

// Run revokes exactly the lease or minimum hold that it has shown, or the one named.
func (r *revoke) Run(ctx context.Context, c *client.Client, out *streams) error {
	token := lease.Token(r.Token)
	if token == 0 {
		held, err := c.Get(ctx, r.Name)
		switch vacant, _ := errors.AsType[*lease.Error](err); {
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
	before, _ := c.Token(ctx, token) // only for the report; the revocation explains any problem with the token
	revoked, err := c.Revoke(ctx, lease.RevokeRequest{Resource: r.Name, Token: token, Reason: r.Reason})
	if err != nil {
		return err
	}
	state := before.State
	if state == lease.StateCurrent && before.MinHoldRemaining > 0 { // the lease may have ended meanwhile
		if after, err := c.Token(ctx, token); err == nil && after.State != lease.StateRevoked {
			state = after.State
		}
	}
	return out.print(revoked, func(w io.Writer) {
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
		fmt.Fprintln(w, revoked.Note)
	})
}
