package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

type sessionCommands struct {
	Create sessionCreate `cmd:"" help:"Create a session and print its ID."`
	Renew  sessionRenew  `cmd:"" help:"Renew a session, including its leases and waiters."`
	End    sessionEnd    `cmd:"" help:"End a session with all its leases and waiters."`
	Get    sessionGet    `cmd:"" help:"Show a session and its leases."`
	List   sessionList   `cmd:"" help:"List the live sessions."`
}

type sessionCreate struct {
	clientFlags
	TTL    time.Duration `name:"ttl" default:"15s" help:"Time to live, 1s to 24h."`
	Holder string        `help:"Holder name (informational). Default: USER@HOST."`
}

func (s *sessionCreate) Validate() error {
	s.Holder = cmp.Or(s.Holder, defaultHolder())
	return cmp.Or(checkTTL(s.TTL), lease.CheckHolder("--holder", s.Holder))
}

func (s *sessionCreate) Run(ctx context.Context, c *client.Client, out *streams) error {
	created, err := c.CreateSession(ctx, lease.CreateSessionRequest{Holder: s.Holder, TTL: s.TTL})
	if err != nil {
		return err
	}
	return out.print(wire.FromSession(created.Session), func(w io.Writer) { fmt.Fprintln(w, created.ID) })
}

// sessionArg is a session ID on the command line.
type sessionArg lease.SessionID

// UnmarshalText parses a session ID. kong adds the argument's name to any error.
func (s *sessionArg) UnmarshalText(text []byte) error {
	id, err := lease.ParseSessionID("session", string(text))
	if err != nil {
		return fmt.Errorf("must be a session ID of 32 hexadecimal digits, not %q", text)
	}
	*s = sessionArg(id)
	return nil
}

type sessionRenew struct {
	clientFlags
	Session sessionArg    `arg:"" help:"Session ID."`
	TTL     time.Duration `name:"ttl" help:"New time to live, 1s to 24h. Default: the session's TTL."`
}

func (s *sessionRenew) Validate() error { return checkOptionalTTL(s.TTL) }

func (s *sessionRenew) Run(ctx context.Context, c *client.Client, out *streams) error {
	renewed, err := c.RenewSession(ctx, lease.RenewSessionRequest{Session: lease.SessionID(s.Session), TTL: s.TTL})
	if err != nil {
		return err
	}
	return out.print(wire.FromSession(renewed.Session), func(w io.Writer) {
		fmt.Fprintf(w, "renewed session %s (leases: %s), for %v from now\n",
			renewed.ID, countLeases(renewed.Session), time.Until(renewed.Deadline).Truncate(time.Millisecond))
	})
}

type sessionEnd struct {
	clientFlags
	Session sessionArg `arg:"" help:"Session ID."`
}

func (s *sessionEnd) Run(ctx context.Context, c *client.Client, out *streams) error {
	if err := c.EndSession(ctx, lease.EndSessionRequest{Session: lease.SessionID(s.Session)}); err != nil {
		return err
	}
	return out.print(wire.Ended{Ended: true}, func(w io.Writer) {
		fmt.Fprintln(w, "ended the session, its leases and waiters")
	})
}

type sessionGet struct {
	clientFlags
	Session sessionArg `arg:"" help:"Session ID."`
}

func (s *sessionGet) Run(ctx context.Context, c *client.Client, out *streams) error {
	got, err := c.GetSession(ctx, lease.SessionID(s.Session))
	if err != nil {
		return err
	}
	return out.print(wire.FromSession(got), func(w io.Writer) {
		sessionTable(w, []lease.Session{got})
		table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		for _, l := range got.Leases {
			fmt.Fprintf(table, "  %s\t%d\n", l.Resource, l.Token)
		}
		table.Flush()
	})
}

type sessionList struct{ clientFlags }

func (s *sessionList) Run(ctx context.Context, c *client.Client, out *streams) error {
	all, err := collect(c.Sessions(ctx))
	if err != nil {
		return err
	}
	var view wire.Sessions
	for _, one := range all {
		view.Sessions = append(view.Sessions, wire.FromSession(one))
	}
	return out.print(view, func(w io.Writer) { sessionTable(w, all) })
}

func sessionTable(w io.Writer, all []lease.Session) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SESSION\tHOLDER\tREMAINING\tTTL\tLEASES")
	for _, s := range all {
		fmt.Fprintf(table, "%s\t%s\t%v\t%v\t%s\n", s.ID, s.Holder, s.Remaining, s.TTL, countLeases(s))
	}
	table.Flush()
}

// countLeases formats the number of a session's leases. A response lists only lease.MaxSessionLeases of them.
func countLeases(s lease.Session) string {
	if len(s.Leases) == lease.MaxSessionLeases {
		return fmt.Sprintf("%d or more", len(s.Leases))
	}
	return strconv.Itoa(len(s.Leases))
}
