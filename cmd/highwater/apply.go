package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/apply"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// applyCommand has the flags of highwater apply. Only the flags about connecting have environment variables, because a
// variable that permits something dangerous could be set and then forgotten.
type applyCommand struct {
	printFlags
	Nodes []string `arg:"" optional:"" name:"node" sep:"none" help:"ID=HOST or ID=HOST:PORT: add a node, or change its address."`
	Dir   string   `default:"cluster" env:"-" help:"The directory that init wrote. Default: ${default}."`

	Yes    bool          `env:"-" help:"Do not ask before carrying out the plan. Without a terminal, a plan that changes something needs this flag."`
	DryRun bool          `env:"-" help:"Only check, and print the plan. This locks the machines too, and does not check the cluster's health."`
	SSH    string        `name:"ssh" default:"ssh" placeholder:"COMMAND" help:"How to connect. The node's host is appended, unless the command contains {id} or {host}. Default: ${default}."`
	Sudo   bool          `help:"Become root with sudo, which must not ask for a password."`
	Wait   time.Duration `default:"1m" env:"-" help:"How long each step waits for a node to serve, or for the cluster to be healthy."`

	Package           string `env:"-" placeholder:"FILE.deb" help:"Install this package, to upgrade or roll back, or on a new machine. It is installed wherever the installed package differs, or another binary runs, and can be as old as v0.18.0. A hold from apt-mark does not prevent that, and stays. A machine that has installed this package since it booted gets no upload, unless it was sent another package since."`
	Restart           bool   `env:"-" help:"Restart every node, even if nothing has changed. Without this flag or --package, a binary that you installed yourself waits for the next restart."`
	MaxRestarts       *int   `env:"-" placeholder:"N" help:"Restart at most this many nodes, such as 1 for a canary. If that leaves restarts undone, the command exits with 1."`
	RaiseFeatureLevel bool   `env:"-" help:"Allow the step that lets the feature level rise, after which a rollback is impossible. That step restarts, starts, removes or replaces the last node that holds the level back."`

	NewCluster bool     `env:"-" help:"Form the cluster for the first time. The flag is accepted again while that cluster runs, so it can stay in a script."`
	Remove     []string `env:"-" placeholder:"ID" help:"Remove a node from the cluster and the directory, and disable its service. Repeatable."`
	Replace    []string `env:"-" placeholder:"ID" help:"Let a node whose machine or data is lost join as a new member. A member that serves is left alone. Repeatable."`
	Start      []string `env:"-" placeholder:"ID" help:"Enable and start a node that someone has stopped, that exited because of its settings, or that you have repaired by hand. It also lets a running node join again after highwater node remove. Repeatable."`
	Overwrite  []string `env:"-" placeholder:"ID" help:"Discard edits that were made to the files on this node's machine, even if that revives a revoked API key. Repeatable."`

	Renew    bool     `env:"-" help:"Issue new certificates, which keep their names."`
	Name     []string `env:"-" placeholder:"NAME" help:"The cluster's DNS name, to add to every certificate. Repeatable."`
	RotateCA string   `name:"rotate-ca" env:"-" placeholder:"STEP" help:"Replace the CA, in three runs: trust, then sign, then finish. Until the last run, the new CA is in certs/next."`

	recoveryFlags
}

// Help is shown by kong.
func (*applyCommand) Help() string {
	return `Edit the directory, and run this command. It checks each machine, shows its plan, and asks. API keys and certificates go to
every machine at once. Settings and packages go to one node at a time, with a restart. It is safe to interrupt and repeat.
Store the directory again after each run.

  highwater apply --new-cluster --package highwater.deb    the first start
  highwater apply                                          after an edit of API keys or settings
  highwater apply --package highwater.deb                  upgrade, or roll back
  highwater apply n4=10.0.0.4 n5=10.0.0.5                  grow
  highwater apply --recover --guard TARGET                 after a lost quorum; see docs/incidents.md

Exit codes: 0 the machines match and the cluster is healthy, 1 refused or left work
undone, 2 usage, 75 another run is in progress.`
}

// request validates the flags.
func (c *applyCommand) request() (r apply.Request, err error) {
	r = apply.Request{
		Dir: c.Dir, Renew: c.Renew, RotateCA: c.RotateCA, Package: c.Package,
		Remove: c.Remove, Replace: c.Replace, Start: c.Start, Overwrite: c.Overwrite,
		NewCluster: c.NewCluster, Restart: c.Restart, RaiseFeatureLevel: c.RaiseFeatureLevel, MaxRestarts: c.MaxRestarts,
		AbandonRecovery: c.AbandonRecovery, Sudo: c.Sudo, Wait: c.Wait, Terminal: hasTerminal(),
	}
	if r.Nodes, r.Names, err = parseNodes(c.Nodes, c.Name); err != nil {
		return r, err
	}
	if r.SSH, err = apply.ParseSSH(c.SSH); err != nil {
		return r, lease.BadRequest("--ssh", "%v", err)
	}
	for flag, ids := range map[string][]string{
		"--remove": c.Remove, "--replace": c.Replace, "--start": c.Start, "--overwrite": c.Overwrite, "--lost": c.Lost, "--stranger": c.Stranger,
	} {
		for _, id := range ids {
			if cluster.CheckNodeID(flag, id) != nil {
				return r, lease.BadRequest(flag, "must be a node's ID, such as n1, not %q", id)
			}
		}
	}
	switch info, err := os.Stat(c.Package); {
	case c.Package != "" && (err != nil || info.IsDir()):
		return r, lease.BadRequest("--package", "must be a file that exists, not %q", c.Package)
	case !slices.Contains([]string{"", setup.Trust, setup.Sign, setup.Finish}, c.RotateCA):
		return r, lease.BadRequest("--rotate-ca", "must be trust, sign or finish, not %q", c.RotateCA)
	case c.MaxRestarts != nil && *c.MaxRestarts < 0:
		return r, lease.BadRequest("--max-restarts", "must be 0 or more, not %d", *c.MaxRestarts)
	case c.Wait < time.Second:
		return r, lease.BadRequest("--wait", "must be at least 1s, not %v", c.Wait)
	}
	return r, checkWait(c.Wait)
}

// hasTerminal reports whether ssh can ask questions, which it does even if its input is redirected.
func hasTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return isTerminal(os.Stdin)
	}
	tty.Close()
	return true
}

// serveSettings returns the names of the environment variables that set the flags of highwater serve. apply may print
// their values in its plan: secrets have no flags, so none of these variables holds a secret.
func serveSettings(model *kong.Application) (names []string) {
	for _, command := range model.Children {
		if command.Name == "serve" {
			for _, flag := range command.Flags {
				names = append(names, flag.Envs...)
			}
		}
	}
	return names
}

func (c *applyCommand) Run(ctx context.Context, command *kong.Context, out *streams) error {
	request, err := c.request()
	if err != nil {
		return err
	}
	if request.Recovery, err = c.recovery(command, out); err != nil {
		return err
	}
	request.PublicSettings = serveSettings(command.Model)
	switch err := c.apply(ctx, out, request); {
	case err == nil, errors.As(err, new(exitStatus)):
		return err
	case errors.Is(err, apply.ErrBusy):
		out.fail(hint.With(err, "run the same command again when that one has finished"))
		return exitStatus(exitBusy)
	default:
		return runError(ctx, err)
	}
}

// runError returns the error with which apply or a recovery exits. It keeps only the text and the hint of err. An error
// code in err, such as no-leader from a node, would otherwise select a misleading exit code.
func runError(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return hint.With(errors.New("interrupted"), "run the same command again")
	}
	return hint.With(errors.New(errtext.Explain(err)), "%s", hint.Of(err))
}

// confirmRun asks the user whether to carry out the plan. It returns an error if the user declines, or if stdin is not
// a terminal.
func confirmRun(ctx context.Context, out *streams) error {
	if !isTerminal(os.Stdin) {
		return hint.With(errors.New("the plan was not confirmed, so nothing was changed"), "without a terminal, add --yes")
	}
	if !agrees(ctx, out.Err, "Continue?") {
		return errors.New("nothing was changed")
	}
	return nil
}

func (c *applyCommand) apply(ctx context.Context, out *streams, request apply.Request) error {
	run, err := apply.Prepare(ctx, request, func(text string) { out.note("%s", text) })
	if err != nil {
		return err
	}
	defer run.Close()
	asks := len(run.Plan) > 0 && !c.Yes && !c.DryRun
	shown := out
	if out.JSON && asks && isTerminal(os.Stdin) {
		shown = &streams{Out: out.Err, Err: out.Err}
	}
	if err := printApplyPlan(shown, run.Result, machineCells); err != nil {
		return err
	}
	if c.DryRun {
		return cmp.Or(out.print(run.Result, func(io.Writer) {}), statusOf(run.Result))
	}
	if asks {
		if err := confirmRun(ctx, out); err != nil {
			return err
		}
	}
	err = run.Execute(ctx)
	if run.DirectoryChanged {
		out.note("Store %s again, because it has changed.", shellPath(c.Dir))
	}
	if run.Applied && run.Endpoints != nil {
		out.note("The endpoints are now %s. Source operator.env again, and update your clients.", strings.Join(run.Endpoints, ","))
	}
	if !out.JSON {
		printFrozen(out.Err, run.Frozen)
	}
	if err != nil {
		return err
	}
	if len(run.NotDone) > 0 {
		out.note("highwater: not finished:\n  %s", strings.Join(run.NotDone, "\n  "))
		return cmp.Or(out.print(run.Result, func(io.Writer) {}), statusOf(run.Result))
	}
	return out.print(run.Result, func(w io.Writer) { fmt.Fprintln(w, "The machines match the directory, and the cluster is healthy.") })
}

func machineCells(n apply.Node) []string { return []string{n.ID, n.Host, n.Versions(), n.State} }

// printApplyPlan prints the plan. With --json it prints nothing, because the only output is then the result of the run.
func printApplyPlan(out *streams, r apply.Result, cells func(apply.Node) []string) error {
	if out.JSON {
		return nil
	}
	for _, warning := range r.Warnings {
		out.note("warning: %s", warning)
	}
	return out.print(nil, func(w io.Writer) {
		if len(r.Plan) > 0 {
			table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
			for _, n := range r.Nodes {
				fmt.Fprintln(table, strings.TrimSpace(strings.Join(cells(n), "\t")))
			}
			fmt.Fprintln(table)
			table.Flush()
		}
		for _, step := range r.Plan {
			fmt.Fprintln(w, step.Text)
			for _, detail := range step.Details {
				fmt.Fprintln(w, "   ", detail)
			}
		}
		for _, text := range r.NotDone {
			fmt.Fprintln(w, "NOT DONE:", text)
		}
		if len(r.Plan)+len(r.NotDone) == 0 {
			fmt.Fprintln(w, "Nothing to change.")
		}
	})
}

func statusOf(r apply.Result) error {
	if len(r.NotDone) > 0 {
		return exitStatus(exitFailed)
	}
	return nil
}
