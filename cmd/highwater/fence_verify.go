package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

type fenceVerify struct {
	targetCommand
	endpointFlags
	Static   bool   `help:"Inspect without writing. Fails if the guard is not enforced."`
	Dev      bool   `help:"Take tokens from a temporary cluster instead of --endpoints."`
	Paths    string `placeholder:"FILE.json" type:"existingfile" help:"File that lists the ways in which your applications write, to test each. Default: test on scratch data."`
	Resource string `placeholder:"NAME" help:"The resource that the paths write to."`
	Restart  string `placeholder:"CMD" help:"Shell command that restarts the store during the check."`
}

// Validate is called by kong.
func (v *fenceVerify) Validate() error {
	for _, with := range []struct {
		name  string
		given bool
	}{{"--dev", v.Dev}, {"--paths", v.Paths != ""}, {"--resource", v.Resource != ""}, {"--restart", v.Restart != ""}} {
		if v.Static && with.given {
			return lease.BadRequest("--static", "must not be given with %s: it only reads", with.name)
		}
		if with.given && !platform.Unix {
			return platform.Unsupported(with.name)
		}
	}
	if (v.Paths == "") != (v.Resource == "") {
		return lease.BadRequest("--resource", "must be given with --paths, and only with it")
	}
	return checkName("--resource", v.Resource)
}

// fence verify returns these errors after it has printed its report or plan.
var (
	errNotEnforced  = errors.New("the guard is not enforced")
	errNotConform   = errors.New("not all expectations hold")
	errNotConfirmed = errors.New("nothing was written")
)

// Run checks a guard.
func (v *fenceVerify) Run(ctx context.Context, out *streams) error {
	if v.Static {
		return v.static(ctx, out)
	}
	target, err := v.Target.Probe(ctx)
	if err != nil {
		return err
	}
	report, err := v.check(ctx, out, target)
	err = errors.Join(err, target.Close())
	if len(report.Tokens) > 0 { // print the results so far even if the check was interrupted
		err = errors.Join(err, out.print(report, report.WriteText))
	}
	if err == nil && !report.Holds {
		return errNotConform
	}
	return err
}

func (v *fenceVerify) static(ctx context.Context, out *streams) error {
	got, err := v.Target.Verify(ctx)
	if err != nil {
		return err
	}
	if err := out.print(got.Value, got.Print); err != nil {
		return err
	}
	if got.Level == fence.LevelNone {
		return errNotEnforced
	}
	return nil
}

func (v *fenceVerify) check(
	ctx context.Context, out *streams, target conform.Target,
) (report conform.Report, err error) {
	if v.Paths == "" && len(target.Paths()) == 0 {
		return report, lease.BadRequest("--paths", "is required for %s", v.Target.Kind())
	}
	// Refuse --dev for a proxy that confirms tokens with its own cluster, because it would reject the tokens of the
	// temporary cluster. A target without built-in ways to write (Paths) is always a proxy.
	if v.Dev && len(target.Paths()) == 0 {
		if about, err := target.About(ctx); err == nil && about.ConfirmsTokens {
			return report, lease.BadRequest("--dev", "cannot test a proxy that has --authority; give its cluster in --endpoints")
		}
	}
	options := conform.Options{
		Target: v.Target.String(), Resource: conform.ProbeResource,
		Note: func(text string) { fmt.Fprintln(out.Err, printable.Line(text)) },
	}
	if v.Paths != "" {
		file, err := os.ReadFile(v.Paths)
		if err != nil {
			return report, err
		}
		if target, err = conform.OwnersPaths(file, v.Resource, target); err != nil {
			if bad, ok := errors.AsType[*lease.Error](err); ok {
				bad.Detail = v.Paths + ": " + bad.Detail
			}
			return report, err
		}
		options.Resource, options.Owners = v.Resource, true
		// The check is about to write to the user's own data. Catch SIGHUP and SIGPIPE, so that a closed terminal or
		// pipe cannot kill the process before it has restored that data. SIGHUP cancels the check. SIGPIPE does not,
		// because a restart of the store can also cause SIGPIPE.
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
		pipe := make(chan os.Signal, 1)
		signal.Notify(pipe, syscall.SIGPIPE)
		defer signal.Stop(pipe)
		conform.WritePlan(out.Err, target)
		if v.Dev {
			fmt.Fprintln(out.Err, "Tokens come from a temporary cluster: do not use a resource that another cluster leases.")
		}
		if err := confirmPlan(ctx, out.Err); err != nil {
			return report, err
		}
	}
	if v.Restart != "" {
		options.Restart = func(context.Context) error { return v.restart(out.Err) }
	}
	options.Authority = strings.Join(v.Endpoints, ",")
	if v.Dev {
		dev := server.Dev{Nodes: 1, LogLevel: "off"}
		if !options.Owners {
			options.Resource += "/dev" // use a separate resource, so that these tokens do not mix with a real cluster's
		}
		mark, markErr := target.Mark(ctx, options.Resource)
		switch {
		case markErr != nil:
			return report, markErr
		case !options.Owners:
			// Start the temporary cluster's tokens above the test resource's mark, or the guard would reject them as
			// stale.
			dev.Floor = lease.Token(mark.Number)
		case mark.Number > 0:
			return report, hint.With(
				lease.BadRequest("--dev", "tokens start at 1, but the mark of %s is %d", v.Resource, mark.Number),
				"name a resource without a mark, or use --endpoints")
		}
		options.Authority = fmt.Sprintf("a temporary cluster, whose tokens start at %d", dev.Floor+1)
		cluster, startErr := dev.Start(ctx, io.Discard)
		if startErr != nil {
			return report, startErr
		}
		defer func() { err = errors.Join(err, cluster.Close()) }()
		v.Endpoints = cluster.Endpoints()
	}
	c, err := v.client()
	if err != nil {
		return report, err
	}
	if !v.Dev {
		// Wait for a leader by reading the floor, because a cluster that is still starting has no ID to report.
		if _, err := c.Floor(ctx); err != nil {
			return report, err
		}
		cluster, err := c.Cluster(ctx)
		if err != nil {
			return report, err
		}
		options.Authority += ", cluster " + cluster.ClusterID
	}
	leases := verifyLeases{c, map[string]*client.Held{}}
	defer leases.Close()
	return conform.Run(ctx, target, leases, options)
}

// restart runs the command of --restart to completion even if the check is interrupted, because the check's cleanup
// needs the store.
func (v *fenceVerify) restart(w io.Writer) error {
	cmd := exec.Command("/bin/sh", "-c", v.Restart)
	platform.SetProcessGroup(cmd) // Ctrl-C must not reach the command
	cmd.Stdout, cmd.Stderr = w, w
	cmd.WaitDelay = time.Second // a server that the command starts may keep the pipes open
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	return err
}

// confirmPlan asks for confirmation if stdin is a terminal.
func confirmPlan(ctx context.Context, w io.Writer) error {
	if !isTerminal(os.Stdin) || agrees(ctx, w, "Continue?") {
		return nil
	}
	return errNotConfirmed
}

// verifyLeases holds the latest lease of each resource that the conformance check uses.
type verifyLeases struct {
	client *client.Client
	held   map[string]*client.Held
}

// verifyTTL is the TTL of the conformance check's leases. It is short, because a check that is killed leaves its leases
// to expire.
const verifyTTL = 15 * time.Second

// Acquire releases the resource's previous lease, if any, and acquires the resource for holder.
func (l verifyLeases) Acquire(ctx context.Context, resource, holder string) (lease.Lease, error) {
	if previous := l.held[resource]; previous != nil {
		if err := context.Cause(previous.Context()); errors.Is(err, lease.ErrLeaseLost) {
			return lease.Lease{}, fmt.Errorf("the check lost its lease on %s: %w", resource, err)
		}
		if err := previous.Close(); err != nil {
			return lease.Lease{}, err
		}
	}
	held, err := l.client.Hold(ctx, lease.AcquireRequest{Resource: resource, Holder: holder, TTL: verifyTTL})
	if err != nil {
		return lease.Lease{}, err
	}
	l.held[resource] = held
	return held.Lease(), nil
}

// Close releases the leases. A lease that cannot be released expires.
func (l verifyLeases) Close() {
	var all sync.WaitGroup
	for _, held := range l.held {
		all.Go(func() { _ = held.Close() })
	}
	all.Wait()
}
