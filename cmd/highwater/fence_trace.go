package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/guards"
	"github.com/highwater/highwater/cmd/highwater/internal/trace"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

type fenceTrace struct {
	targetCommand
	Command commandLine `arg:"" optional:"" passthrough:"" help:"Command and arguments after --. Without one, watch until SIGINT or SIGTERM."`
	Ignore  []string    `env:"-" sep:"none" placeholder:"TABLE" help:"Do not watch this table. Repeatable."`
	Yes     bool        `help:"Do not ask before adding the triggers."`
}

// Help is shown by kong.
func (*fenceTrace) Help() string {
	return `Adds triggers to every table of a SQL test database, runs the command, and removes them. It rejects no
write, and needs no cluster. Flags must precede the command.

Exits with 0 if there were writes and each had a token, with 1 if any had none, and with 75 if it cannot tell.

  highwater fence trace postgres://admin@localhost/shop_test -- ./nightly-job`
}

// Validate is called by kong.
func (f *fenceTrace) Validate() (err error) {
	if len(f.Command) == 0 {
		return nil
	}
	if f.Command, err = f.Command.expand(); err != nil {
		return err
	}
	_, err = f.Command.lookPath()
	return err
}

// Run traces the command's writes. Without a command, it traces all writes until a signal arrives.
func (f *fenceTrace) Run(ctx context.Context, out *streams) error {
	if !signal.Ignored(syscall.SIGHUP) { // closing the terminal must not leave the trace's triggers in the database
		var stop func()
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	result, err := f.Target.Trace(ctx, trace.Options{
		Ignore:  f.Ignore,
		Confirm: func(database string, tables int) error { return f.confirm(ctx, out, database, tables) },
		Watch: func(tables int, lost <-chan struct{}) error {
			if len(f.Command) > 0 {
				return f.runCommand(ctx, out)
			}
			// This line is printed even with --json, because a script must wait for it.
			fmt.Fprintf(out.Err, "ready: watching %s; run the job, then press Ctrl-C or send SIGTERM\n", trace.Tables(tables))
			select {
			case <-ctx.Done():
			case <-lost:
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	if err := out.print(result, func(w io.Writer) { guards.PrintTrace(w, result) }); err != nil {
		return err
	}
	switch result.Verdict {
	case trace.Fenced:
		return nil
	case trace.Unfenced:
		return exitStatus(exitFailed)
	}
	return exitStatus(exitInconclusive)
}

func (f *fenceTrace) confirm(ctx context.Context, out *streams, database string, tables int) error {
	plan := printable.Line(fmt.Sprintf("triggers to %s of the database %s (%s)", trace.Tables(tables), database, f.Target))
	switch {
	case f.Yes:
		return nil
	case !isTerminal(os.Stdin):
		return hint.With(lease.BadRequest("--yes", "is required without a terminal; nothing was changed"),
			"a trace adds %s; if that is a test database, add --yes before the command", plan)
	case !agrees(ctx, out.Err, "A trace slows every write, so use a test database. Add "+plan+"?"):
		return errors.New("nothing was changed")
	}
	return nil
}

// runCommand runs the traced command. It forwards a signal as SIGTERM, and kills the command if it is still running 10
// s later.
func (f *fenceTrace) runCommand(ctx context.Context, out *streams) error {
	cmd := exec.CommandContext(ctx, f.Command[0], f.Command[1:]...)
	if errors.Is(cmd.Err, exec.ErrDot) { // like a shell, accept a program that a relative entry of PATH has found
		cmd.Err = nil
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, out.Out, out.Err
	if out.JSON {
		cmd.Stdout = out.Err
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	switch err := cmd.Run(); {
	case ctx.Err() != nil:
		return errors.New("the command was interrupted")
	case err != nil:
		return fmt.Errorf("the command failed: %w", err)
	}
	return nil
}
