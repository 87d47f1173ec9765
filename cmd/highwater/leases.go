package main

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

// grantFlags are the flags of acquire and lock that need feature level 3.
type grantFlags struct {
	Limit   *int          `placeholder:"N" help:"Take the lowest free of N slots (1 to 1024), named NAME/0, NAME/1, ..."`
	MinHold time.Duration `default:"0s" help:"Keep the resource unavailable this long after the grant, up to 24h."`
}

func (g grantFlags) check() error {
	if g.Limit != nil && (*g.Limit < 1 || *g.Limit > lease.MaxLimit) {
		return lease.BadRequest("--limit", "must be 1 to %d, not %d", lease.MaxLimit, *g.Limit)
	}
	if g.MinHold < 0 || g.MinHold > lease.MaxMinHold || g.MinHold%time.Millisecond != 0 {
		return lease.BadRequest("--min-hold", "must be 0s to 24h in whole milliseconds, not %v", g.MinHold)
	}
	return nil
}

func (g grantFlags) applyTo(r lease.AcquireRequest) lease.AcquireRequest {
	r.MinHold = g.MinHold
	if g.Limit != nil {
		r.Limit = *g.Limit
	}
	return r
}

type acquire struct {
	clientFlags
	Name      string         `arg:"" help:"Resource name, such as invoices/42."`
	TTL       *time.Duration `name:"ttl" help:"Time to live, 1s to 24h. Default: 15s, or the session's TTL."`
	Holder    string         `help:"Holder name (informational). Default: USER@HOST."`
	Wait      time.Duration  `default:"0s" help:"How long to queue if the lease is held, up to 24h."`
	Session   sessionArg     `placeholder:"ID" help:"Attach the lease to this session."`
	LockDelay time.Duration  `default:"0s" help:"If the lease ends without a release, keep the resource vacant this long, up to 1m."`
	Metadata  string         `placeholder:"JSON" help:"JSON object stored with the lease, up to 4 KiB."`
	grantFlags
}

func (a *acquire) Validate() error {
	a.Holder = cmp.Or(a.Holder, defaultHolder())
	if err := cmp.Or(checkWait(a.Wait), a.grantFlags.check()); err != nil {
		return err
	}
	if a.TTL != nil {
		if err := checkTTL(*a.TTL); err != nil {
			return err
		}
		if a.Session != (sessionArg{}) {
			return lease.BadRequest("--ttl", "must not be given with --session, whose TTL applies")
		}
	}
	if a.LockDelay < 0 || a.LockDelay > lease.MaxLockDelay || a.LockDelay%time.Millisecond != 0 {
		return lease.BadRequest("--lock-delay", "must be whole milliseconds from 0s to %v, not %v",
			lease.MaxLockDelay, a.LockDelay)
	}
	m := jsontext.Value(a.Metadata)
	if len(m) > 0 && (len(m) > lease.MaxMetadata || !m.IsValid() || m.Kind() != '{') {
		return lease.BadRequest("--metadata", "must be a JSON object of at most %d bytes", lease.MaxMetadata)
	}
	return cmp.Or(lease.CheckHolder("--holder", a.Holder), checkName("NAME", a.Name))
}

func (a *acquire) request() lease.AcquireRequest {
	r := lease.AcquireRequest{
		Resource: a.Name, Holder: a.Holder, Wait: a.Wait, Session: lease.SessionID(a.Session), LockDelay: a.LockDelay,
	}
	if a.TTL != nil {
		r.TTL = *a.TTL
	}
	if a.Metadata != "" {
		r.Metadata = []byte(a.Metadata)
	}
	return a.applyTo(r)
}

func (a *acquire) Run(ctx context.Context, c *client.Client, out *streams) error {
	grant, err := c.Acquire(ctx, a.request())
	if err != nil {
		return err
	}
	if err := out.print(wire.FromLease(grant.Lease), func(w io.Writer) { fmt.Fprintln(w, grant.Token) }); err != nil {
		// Release the lease now: its token could not be printed, so the user could not release it.
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), retryFor)
		defer cancel()
		return errors.Join(err, releaseGrant(cleanup, c, grant))
	}
	if grant.Waited > 0 {
		out.note("waited %v", grant.Waited)
	}
	what := grant.Resource
	if slot, ok := grant.Slot(); ok && a.Limit != nil {
		what += fmt.Sprintf(" (slot %d)", slot)
	}
	out.note("acquired %s as %s, for %v unless renewed", what, grant.Holder, timeLeft(grant))
	return nil
}

type renew struct {
	clientFlags
	Name  string        `arg:"" help:"Resource name."`
	Token tokenArg      `required:"" placeholder:"N" help:"Token of the lease."`
	TTL   time.Duration `name:"ttl" help:"New time to live, 1s to 24h. Default: the lease's TTL."`
}

func (r *renew) Validate() error { return cmp.Or(checkOptionalTTL(r.TTL), checkName("NAME", r.Name)) }

func (r *renew) Run(ctx context.Context, c *client.Client, out *streams) error {
	grant, err := c.Renew(ctx, lease.RenewRequest{Resource: r.Name, Token: lease.Token(r.Token), TTL: r.TTL})
	if err != nil {
		return err
	}
	return out.print(wire.FromLease(grant.Lease), func(w io.Writer) {
		fmt.Fprintf(w, "renewed %s with token %d, for %v from now\n", grant.Resource, grant.Token, timeLeft(grant))
	})
}

type release struct {
	clientFlags
	Name  string   `arg:"" help:"Resource name."`
	Token tokenArg `required:"" placeholder:"N" help:"Token of the lease."`
}

func (r *release) Validate() error { return checkName("NAME", r.Name) }

func (r *release) Run(ctx context.Context, c *client.Client, out *streams) error {
	if err := c.Release(ctx, lease.ReleaseRequest{Resource: r.Name, Token: lease.Token(r.Token)}); err != nil {
		return err
	}
	return out.print(wire.Released{Released: true}, func(w io.Writer) { fmt.Fprintf(w, "released %s\n", r.Name) })
}

type watch struct {
	clientFlags
	Prefix string   `arg:"" optional:"" help:"Only resources with this prefix."`
	Types  []string `placeholder:"TYPE" help:"Event types: granted, released, expired, revoked, restored, abandoned, session_ended, queued, left."`
	After  string   `placeholder:"ID" help:"Resume after this event ID. Default: only new events."`
	Count  uint     `placeholder:"N" help:"Exit after N events. Default: run until interrupted."`
}

func (o *watch) Validate() error {
	_, err := o.request()
	return err
}

func (o *watch) request() (r client.EventsRequest, err error) {
	r.Prefix = o.Prefix
	if err := lease.CheckPrefix("PREFIX", o.Prefix); err != nil {
		return r, err
	}
	for _, name := range o.Types {
		if !slices.Contains(lease.EventTypes, lease.EventType(name)) {
			return r, lease.BadRequest("--types", "must be one of %s, not %q",
				strings.Trim(fmt.Sprint(lease.EventTypes), "[]"), name)
		}
		r.Types = append(r.Types, lease.EventType(name))
	}
	if o.After != "" {
		r.After, err = lease.ParseEventID("--after", o.After)
	}
	return r, err
}

func (o *watch) Run(ctx context.Context, c *client.Client, out *streams) error {
	r, err := o.request()
	if err != nil {
		return err
	}
	began := func(id lease.EventID) { out.note("watching from %s; press Ctrl-C to stop", id) }
	printed := uint(0)
	for e, err := range c.Events(ctx, r, began) {
		if ctx.Err() != nil {
			return nil // an interrupt such as Ctrl-C is the normal way to stop watching
		}
		if err != nil {
			return err
		}
		view := struct {
			ID   string          `json:"id"`
			Type lease.EventType `json:"type"`
			wire.Event
		}{e.ID.String(), e.Type, wire.FromEvent(e)}
		err = out.print(view, func(w io.Writer) {
			fmt.Fprintf(w, "%s %-13s %s", wire.Time(e.At), e.Type, e.Resource)
			if e.Token != 0 {
				fmt.Fprintf(w, " token %d", e.Token)
			}
			fmt.Fprintf(w, " %s", e.Holder)
			if e.Reason != "" {
				fmt.Fprintf(w, " (%s)", e.Reason)
			}
			fmt.Fprintln(w)
		})
		if err != nil {
			return err
		}
		printed++
		if printed == o.Count {
			return nil
		}
	}
	return nil
}

type get struct {
	clientFlags
	Name string `arg:"" help:"Resource name."`
}

func (g *get) Validate() error { return checkName("NAME", g.Name) }

func (g *get) Run(ctx context.Context, c *client.Client, out *streams) error {
	held, err := c.Get(ctx, g.Name)
	if err != nil {
		return err
	}
	return out.print(wire.FromLease(held), func(w io.Writer) { leaseTable(w, []lease.Lease{held}, record.details) })
}

type list struct {
	clientFlags
	Prefix string `arg:"" optional:"" help:"Only names with this prefix. POOL/ also shows the pool's waiters."`
}

func (l *list) Validate() error { return lease.CheckPrefix("PREFIX", l.Prefix) }

func (l *list) Run(ctx context.Context, c *client.Client, out *streams) error {
	leases, err := collect(c.List(ctx, l.Prefix))
	if err != nil {
		return err
	}
	waiters, err := poolWaiters(ctx, c, l.Prefix)
	if err != nil {
		return err
	}
	view := struct {
		Leases  []wire.Lease  `json:"leases"`
		Waiters []wire.Waiter `json:"waiters,omitempty"`
	}{wire.FromLeases(leases, "").Leases, wire.FromWaiters(waiters).Waiters}
	return out.print(view, func(w io.Writer) {
		leaseTable(w, leases, record.label)
		if len(waiters) > 0 {
			fmt.Fprintln(w)
			waiterTable(w, waiters)
		}
	})
}

// poolWaiters returns the requests that wait for a slot of a pool, if prefix is POOL/ and the API key may read that
// queue.
func poolWaiters(ctx context.Context, c *client.Client, prefix string) ([]lease.Waiter, error) {
	pool, ok := strings.CutSuffix(prefix, "/")
	if !ok || lease.CheckName("PREFIX", pool) != nil {
		return nil, nil
	}
	waiters, err := c.Queue(ctx, pool)
	if errors.Is(err, &lease.Error{Code: lease.CodeForbidden}) {
		return nil, nil
	}
	return slices.DeleteFunc(waiters, func(w lease.Waiter) bool { return w.Limit == 0 }), err
}

func waiterTable(w io.Writer, waiters []lease.Waiter) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "WAITER\tLIMIT\tWAITED")
	for _, waiter := range waiters {
		fmt.Fprintf(table, "%s\t%d\t%v\n", waiter.Holder, waiter.Limit, waiter.Waited)
	}
	table.Flush()
}

type token struct {
	clientFlags
	Token tokenArg `arg:"" help:"The token to look up."`
}

func (t *token) Run(ctx context.Context, c *client.Client, out *streams) error {
	info, err := c.Token(ctx, lease.Token(t.Token))
	if err != nil {
		return err
	}
	return out.print(wire.FromToken(info), func(w io.Writer) {
		fmt.Fprintf(w, "token %d: %s", info.Token, info.State)
		if info.State != lease.StateForgotten {
			fmt.Fprintf(w, ", %s, granted to %s at %s",
				strings.Join(info.Resources, ", "), info.Holder, wire.Time(info.GrantedAt))
		}
		if !info.EndedAt.IsZero() {
			fmt.Fprintf(w, ", ended at %s", wire.Time(info.EndedAt))
		} else if info.State == lease.StateRestored {
			fmt.Fprint(w, ", ended by a restore")
		}
		if info.Note != "" {
			fmt.Fprintf(w, " (%s)", info.Note)
		}
		if info.Restored {
			fmt.Fprint(w, ", from before a restore, so it cannot be renewed")
		}
		if info.MinHoldRemaining > 0 {
			fmt.Fprintf(w, ", minimum hold for another %v", info.MinHoldRemaining)
		}
		if info.SupersededBy != 0 {
			fmt.Fprintf(w, ", superseded by token %d", info.SupersededBy)
		}
		fmt.Fprintln(w)
	})
}

// leaseTable prints a table of leases. A remark about a lease goes at the end of the lease's row. On a line of its own,
// a script would take the remark for a lease, and on stderr, cron would mail it.
func leaseTable(w io.Writer, leases []lease.Lease, describe func(record) string) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "RESOURCE\tTOKEN\tHOLDER\tREMAINING\tTTL\tGRANTED AT")
	for _, held := range leases {
		fmt.Fprintf(table, "%s\t%d\t%s\t%v\t%v\t%s",
			held.Resource, held.Token, held.Holder, held.Remaining, held.TTL, wire.Time(held.GrantedAt))
		if r, ok := recordOf(held); ok {
			fmt.Fprintf(table, "\t(%s)", printable.Line(describe(r)))
		}
		if held.Restored {
			fmt.Fprint(table, "\t(restored: cannot be renewed)")
		}
		fmt.Fprintln(table)
	}
	table.Flush()
}

func releaseGrant(ctx context.Context, c *client.Client, grant client.Grant) error {
	return c.Release(ctx, lease.ReleaseRequest{Resource: grant.Resource, Token: grant.Token})
}

// timeLeft returns how long the holder can rely on a grant, rounded down.
func timeLeft(grant client.Grant) time.Duration {
	return time.Until(grant.Deadline).Truncate(time.Millisecond)
}

// checkTTL is lease.CheckTTL with an error in the flag's units.
func checkTTL(ttl time.Duration) error {
	if lease.CheckTTL("--ttl", ttl) != nil {
		return lease.BadRequest("--ttl", "must be %v to %v in whole milliseconds, not %v",
			lease.MinTTL, lease.MaxTTL, ttl)
	}
	return nil
}

// checkOptionalTTL is like checkTTL, but also accepts zero, which keeps the current TTL.
func checkOptionalTTL(ttl time.Duration) error { return checkTTL(cmp.Or(ttl, lease.DefaultTTL)) }

func checkWait(wait time.Duration) error {
	if wait < 0 || wait > lease.MaxWait || wait%time.Millisecond != 0 {
		return lease.BadRequest("--wait", "must be 0s to %v in whole milliseconds, not %v", lease.MaxWait, wait)
	}
	return nil
}

// defaultHolder returns USER@HOST. It need not be unique, because only the token identifies a grant.
func defaultHolder() string {
	host, _ := os.Hostname()
	return cmp.Or(os.Getenv("USER"), fmt.Sprintf("uid-%d", os.Getuid())) + "@" + cmp.Or(host, "localhost")
}
