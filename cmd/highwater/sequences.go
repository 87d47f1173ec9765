package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/shell"
	"github.com/highwater/highwater/lease"
)

type next struct {
	clientFlags
	Sequence string `arg:"" help:"Sequence name. Created on first use."`
	Count    int    `default:"1" help:"Number of values, 1 to 100000."`
}

func (n *next) Validate() error {
	return cmp.Or(checkRange("--count", n.Count, 1, lease.MaxCount), checkName("SEQUENCE", n.Sequence))
}

func (n *next) Run(ctx context.Context, c *client.Client, out *streams) error {
	request := lease.NextRequest{Name: n.Sequence, Count: n.Count}
	request.Key.Text = rand.Text() // an idempotency key, so that a retry skips no values
	taken, err := c.Next(ctx, request)
	if err != nil {
		return err
	}
	return out.print(wire.FromRange(taken), func(w io.Writer) {
		for value := taken.First; value <= taken.Last; value++ {
			fmt.Fprintln(w, value)
		}
	})
}

type sequence struct {
	List   sequenceList   `cmd:"" help:"List sequences, their last values, and whether they had an explicit start."`
	Start  sequenceStart  `cmd:"" help:"Set the next value of a new or frozen sequence."`
	Delete sequenceDelete `cmd:"" help:"Delete a sequence. If its name is used again, no value repeats."`
}

type sequenceStart struct {
	clientFlags
	Sequence string   `arg:"" help:"Sequence name."`
	Start    tokenArg `arg:"" help:"Its next value."`
	growthFlags
}

func (s *sequenceStart) Validate() error { return checkName("SEQUENCE", s.Sequence) }

func (s *sequenceStart) Run(ctx context.Context, c *client.Client, out *streams) error {
	if err := s.confirm(ctx, c, out); err != nil {
		return err
	}
	started, err := c.StartSequence(ctx, lease.StartRequest{Name: s.Sequence, Start: lease.Token(s.Start)})
	if err != nil {
		return s.withRemedy(ctx, c, err)
	}
	return out.print(wire.FromSequence(started), func(w io.Writer) {
		fmt.Fprintf(w, "the next value of %s is %d\n", s.Sequence, s.Start)
	})
}

// withRemedy adds a hint to the error of a refused start. If the sequence exists and the cluster is paused for a
// recovery, the hint replaces the usual advice to delete the sequence. The commands finish-recovery and resume look for
// the sequences that still need a start, and would overlook a deleted sequence.
func (s *sequenceStart) withRemedy(ctx context.Context, c *client.Client, err error) error {
	switch refusal, ok := errors.AsType[*lease.Error](err); {
	case ok && refusal.Code == lease.CodeBadRequest && refusal.Field == "start":
		return hint.With(err, recovery.ChooseStart)
	case ok && refusal.Code == lease.CodeSequenceExists:
		if _, unpaused := c.Recovery(ctx); unpaused == nil {
			return hint.With(err, "the cluster is paused for a recovery; run highwater finish-recovery, and add --sequence %s",
				shell.Visible(shell.Quote(fmt.Sprintf("%s=%d", s.Sequence, s.Start))))
		}
	}
	return err
}

// confirm asks for confirmation if the new start of a frozen sequence could overflow a database column that stores its
// values (see mayOverflow). It does not ask about a deleted sequence, which looks like a new sequence and so has no
// last value to compare with.
func (s *sequenceStart) confirm(ctx context.Context, c *client.Client, out *streams) error {
	to := lease.Token(s.Start)
	if !mayOverflow(0, to) {
		return nil
	}
	now, err := c.Sequence(ctx, s.Sequence)
	switch {
	case errors.Is(err, lease.ErrSequenceUnknown), errors.Is(err, &lease.Error{Code: lease.CodeForbidden}):
		return nil
	case err != nil || !now.Frozen || !now.Issued:
		return err
	}
	return s.confirmGrowth(ctx, out, "this start", "the sequence's values", now.Last, to)
}

type sequenceDelete struct {
	clientFlags
	Sequence string `arg:"" help:"Sequence name."`
}

func (s *sequenceDelete) Validate() error { return checkName("SEQUENCE", s.Sequence) }

func (s *sequenceDelete) Run(ctx context.Context, c *client.Client, out *streams) error {
	if err := c.DeleteSequence(ctx, lease.DeleteSequenceRequest{Name: s.Sequence}); err != nil {
		return err
	}
	return out.print(wire.Deleted{Deleted: true}, func(w io.Writer) { fmt.Fprintln(w, "deleted", s.Sequence) })
}

type sequenceList struct {
	clientFlags
	Prefix string `arg:"" optional:"" help:"Only names with this prefix."`
}

func (l *sequenceList) Validate() error { return lease.CheckPrefix("PREFIX", l.Prefix) }

func (l *sequenceList) Run(ctx context.Context, c *client.Client, out *streams) error {
	sequences, err := collect(c.Sequences(ctx, l.Prefix))
	if err != nil {
		return err
	}
	return out.print(wire.FromSequences(sequences, ""), func(w io.Writer) {
		table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "SEQUENCE\tLAST\tSTART\tFROZEN")
		for _, s := range sequences {
			last := "-"
			if s.Issued {
				last = s.Last.String()
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%v\n", s.Name, last, s.Start, s.Frozen)
		}
		table.Flush()
	})
}
