package main

import (
	"context"
	"fmt"
	"io"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

type floor struct {
	clientFlags
	AtLeast tokenArg `placeholder:"N" help:"Raise the floor so that the next token exceeds N. 'fence floor' prints a resource's highest mark."`
	Force   bool     `help:"Allow a floor more than 2^40 above the automatic floor. This cannot be undone."`
	growthFlags
}

func (f *floor) Validate() error {
	if f.Force && f.AtLeast == 0 {
		return lease.BadRequest("--force", "requires --at-least")
	}
	return nil
}

func (f *floor) Run(ctx context.Context, c *client.Client, out *streams) error {
	now, err := c.Floor(ctx)
	if to := lease.Token(f.AtLeast); err == nil && to != 0 {
		if err := f.confirmGrowth(ctx, out, "this floor", tokensAndSequences, now.LastToken, to); err != nil {
			return err
		}
		now, err = c.RaiseFloor(ctx, lease.FloorRequest{AtLeast: to, Force: f.Force})
	}
	if err != nil {
		return err
	}
	return out.print(wire.FromFloor(now), func(w io.Writer) {
		fmt.Fprintf(w, "floor %d, last token %d\n", now.Floor, now.LastToken)
	})
}
