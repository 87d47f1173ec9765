package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/guards"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

const notFinished = "the recovery is not finished, so do not resume"

type finishRecovery struct {
	clientFlags
	Guard    []guards.Target `sep:"none" placeholder:"TARGET" help:"Continue above the marks of this guard. Repeat it for each guard."`
	Sequence []startArg      `sep:"none" env:"-" placeholder:"NAME=START" help:"Issue no value of this sequence below START. Repeatable."`
	Resume   bool            `env:"-" help:"Then resume the cluster. Fails and leaves it paused if the plan lists a sequence as unchecked, because it could repeat values. Waits up to a minute for a leader."`
	DryRun   bool            `help:"Show the plan, and change nothing."`
	Yes      bool            `help:"Do not ask for confirmation."`
}

// Help is shown by kong.
func (*finishRecovery) Help() string {
	return `Raises the floor above the cluster's last token and the guards' marks. Sessions end, and leases cannot be renewed.
Sequences without an explicit start continue above the floor. The others are frozen, unless --sequence gives their
next value: choose one above the highest value in your own data. Small tokens stay small, so with them every sequence
needs --sequence.

The cluster must be paused. It is safe to interrupt the command and to repeat it. Add --resume, or run
highwater resume afterwards.
TARGET is ` + targetForms + `.

  highwater finish-recovery --guard postgres://admin@db/shop --sequence invoice-numbers=20000`
}

// startArg is a value of --sequence.
type startArg recovery.Start

// UnmarshalText is called by kong. It splits at the last equals sign, because a name can contain an equals sign.
func (s *startArg) UnmarshalText(text []byte) error {
	at := strings.LastIndex(string(text), "=")
	if at < 0 {
		return fmt.Errorf("must be NAME=START, such as invoice-numbers=20000, not %q", text)
	}
	s.Name = string(text[:at])
	if err := (*tokenArg)(&s.Value).UnmarshalText(text[at+1:]); err != nil {
		return fmt.Errorf("START %w", err)
	}
	return nil
}

// Validate is called by kong.
func (f *finishRecovery) Validate() error { return checkStarts(f.Sequence) }

func checkStarts(args []startArg) error {
	for i, s := range args {
		if err := lease.CheckName("--sequence", s.Name); err != nil {
			return err
		}
		if slices.ContainsFunc(args[:i], func(earlier startArg) bool { return earlier.Name == s.Name }) {
			return lease.BadRequest("--sequence", "must name %q only once", s.Name)
		}
	}
	return nil
}

func startsOf(args []startArg) (starts []recovery.Start) {
	for _, s := range args {
		starts = append(starts, recovery.Start(s))
	}
	return starts
}

// Run finishes a recovery. It reads everything before it changes anything, so that an unreachable guard or a wrong
// --sequence leaves the cluster unchanged.
func (f *finishRecovery) Run(ctx context.Context, out *streams) error {
	c, err := f.connect(ctx, out)
	if err != nil {
		return err
	}
	defer c.Close()
	facts, err := f.readFacts(ctx, c)
	if err != nil {
		return err
	}
	plan, err := facts.Plan(startsOf(f.Sequence))
	if err != nil {
		return err
	}
	plan.DryRun = f.DryRun
	if !out.JSON || f.DryRun {
		if err := out.print(plan, func(w io.Writer) { printPlan(w, plan) }); err != nil {
			return err
		}
	}
	warnOfGrowth(out, "this floor", tokensAndSequences, plan.LastToken, plan.Floor)
	if f.DryRun {
		out.note("Nothing was changed.")
		return nil
	}
	if err := f.confirm(ctx, out, plan); err != nil {
		return err
	}
	if err := recovery.CarryOut(ctx, c, plan); err != nil {
		return hint.With(err, notFinished+"; %s", cmp.Or(hint.Of(err), "it is safe to run this command again"))
	}
	if f.Resume {
		return f.thenResume(ctx, out, plan)
	}
	return out.print(plan, func(w io.Writer) {
		printFinished(w, plan)
		fmt.Fprintln(w, "Next, run highwater resume, with every node's URL or their load balancer in --endpoints.")
		fmt.Fprintln(w, removePausedSetting)
	})
}

// connect returns a client that tries the serving endpoints first, because the other endpoints may be lost machines.
func (f *finishRecovery) connect(ctx context.Context, out *streams) (*client.Client, error) {
	views := f.nodes().AskAll(ctx)
	if f.Resume {
		views = f.recovering(out).AwaitLeader(ctx, views)
	}
	if err := recovery.CheckOneCluster(views, "nothing was changed"); err != nil {
		return nil, err
	}
	ordered := f.endpointFlags
	ordered.Endpoints = nil
	for _, v := range survey.ServingFirst(views) {
		if !slices.Contains(ordered.Endpoints, v.Endpoint) {
			ordered.Endpoints = append(ordered.Endpoints, v.Endpoint)
		}
	}
	return ordered.client()
}

func (f *finishRecovery) readFacts(ctx context.Context, c *client.Client) (facts recovery.Facts, err error) {
	if facts, err = recovery.ReadFacts(ctx, c); f.Resume && errors.Is(err, &lease.Error{Code: lease.CodeRefused}) {
		return facts, hint.With(err, "if an earlier run has resumed the cluster, only run highwater resume, "+
			"for any node that it missed; otherwise %s", remedy(err))
	} else if err != nil {
		return facts, err
	}
	if facts.Guards, err = readMarks(ctx, f.Guard, f.load); err != nil {
		return facts, fmt.Errorf("%w; nothing was changed", err)
	}
	return facts, nil
}

func readMarks(ctx context.Context, targets []guards.Target, trust func() (*tls.Config, error)) (marks []recovery.GuardMark, _ error) {
	for _, target := range targets {
		mark, err := readMark(ctx, target, trust)
		if err != nil {
			return nil, guardError(target, err)
		}
		marks = append(marks, mark)
	}
	return marks, nil
}

func readMark(ctx context.Context, target guards.Target, trust func() (*tls.Config, error)) (recovery.GuardMark, error) {
	target.Trust(trust)
	mark, err := target.Floor(ctx)
	return recovery.GuardMark{Target: target.String(), Mark: mark}, err
}

func guardError(target guards.Target, err error) error {
	return hint.With(fmt.Errorf("--guard %s: %s", target, errtext.Explain(err)), "%s", target.Complete(hint.Of(err)))
}

func (f *finishRecovery) confirm(ctx context.Context, out *streams, plan *recovery.Plan) error {
	switch {
	case f.Yes || !plan.ChangesAnything():
		return nil
	case !isTerminal(os.Stdin) || out.JSON:
		return hint.With(lease.BadRequest("--yes", "is required without a terminal or with --json; nothing was changed"),
			notFinished+"; check the plan, which --dry-run shows, and add --yes")
	case !agrees(ctx, out.Err, "Carry out this plan?"):
		return hint.With(errors.New("nothing was changed"), notFinished)
	}
	return nil
}

// resumedPlan is the JSON output of finish-recovery --resume.
type resumedPlan struct {
	*recovery.Plan
	Resumed *recovery.Resumption `json:"resumed,omitzero"` // nil if no node was resumed
}

// thenResume resumes the cluster after the plan has been carried out, and prints the result of both.
func (f *finishRecovery) thenResume(ctx context.Context, out *streams, plan *recovery.Plan) error {
	// Print before resuming, so that the operator knows that the recovery was finished even if the command is then
	// killed.
	if !out.JSON {
		if err := out.print(nil, func(w io.Writer) { printFinished(w, plan) }); err != nil {
			return err
		}
	}
	done, failure := f.recovering(out).ResumeIfSafe(ctx, plan)
	result := resumedPlan{Plan: plan}
	if len(done.Nodes) > 0 {
		result.Resumed = &done
	}
	return errors.Join(failure, out.print(result, func(w io.Writer) {
		if result.Resumed != nil {
			printResumed(w, recovery.Resumption{Nodes: done.Nodes}) // omit the frozen sequences, which the plan has already listed
			fmt.Fprintln(w, removePausedSetting)
		}
	}))
}
