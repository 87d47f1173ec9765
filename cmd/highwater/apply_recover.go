package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/cmd/highwater/internal/apply"
	"github.com/highwater/highwater/cmd/highwater/internal/guards"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/lease"
)

// recoveryFlags are the flags of apply --recover, with which the operator makes a recovery's decisions. Without
// --recover, the environment variables of --guard and --token-floor are ignored, because they may be set for other
// commands.
type recoveryFlags struct {
	Recover       bool     `env:"-" help:"Make a new cluster from a survivor or a backup, after a majority of the disks is permanently lost. No lease can be renewed."`
	Lost          []string `env:"-" placeholder:"ID" help:"With --recover: this unreachable machine will never boot with its data. Repeatable."`
	Stranger      []string `env:"-" placeholder:"ID" help:"With --recover: somebody else's machine now has the address of this lost or moved node. Repeatable."`
	Survivor      string   `env:"-" placeholder:"ID" help:"With --recover: use this node, instead of the one with the newest log."`
	FromBackup    string   `env:"-" placeholder:"FILE" help:"With --recover: no data survives, so restore this backup."`
	WithoutBackup bool     `env:"-" help:"With --recover: no data survives, and there is no backup."`
	DiscardData   bool     `env:"-" help:"With --from-backup or --without-backup: set aside the data that does survive."`

	Guard      []guards.Target `sep:"none" placeholder:"TARGET" help:"With --recover: continue above the marks of this guard. Repeat it for each guard."`
	Sequence   []startArg      `sep:"none" env:"-" placeholder:"NAME=START" help:"With --recover: issue no value of this sequence below START. Repeatable."`
	TokenFloor string          `placeholder:"N" help:"With --recover: issue tokens above N, as well as above the automatic floor and all known tokens."`
	Resume     bool            `env:"-" help:"With --recover: --guard and --sequence list all that is needed, so resume without asking."`

	AbandonRecovery bool `env:"-" help:"Give up an unfinished recovery that has changed no data, and start the old cluster again."`
}

var onlyWithRecover = []string{
	"lost", "stranger", "survivor", "from-backup", "without-backup", "discard-data", "guard", "sequence", "token-floor", "resume",
}

// recovery validates the flags, and returns nil without --recover.
func (c *applyCommand) recovery(command *kong.Context, out *streams) (*apply.Recovery, error) {
	if !c.Recover {
		for _, part := range command.Path {
			if part.Flag != nil && slices.Contains(onlyWithRecover, part.Flag.Name) {
				return nil, lease.BadRequest("--recover", "is required with --%s", part.Flag.Name)
			}
		}
		return nil, nil
	}
	if err := c.checkRecoveryFlags(); err != nil {
		return nil, err
	}
	var floor floorArg
	if c.TokenFloor != "" {
		if err := floor.UnmarshalText([]byte(c.TokenFloor)); err != nil {
			return nil, lease.BadRequest("--token-floor", "%v", err)
		}
	}
	return &apply.Recovery{
		Lost: c.Lost, Strangers: c.Stranger, Survivor: c.Survivor,
		FromBackup: c.FromBackup, WithoutBackup: c.WithoutBackup, DiscardData: c.DiscardData,
		TokenFloor: lease.Token(floor), Starts: startsOf(c.Sequence),
		Marks: func(ctx context.Context, trust func() (*tls.Config, error)) ([]recovery.GuardMark, error) {
			return readMarks(ctx, c.Guard, trust)
		},
		Show:    func(plan *recovery.Plan) { showRecovery(out, plan, c.Resume) },
		Confirm: func(ctx context.Context) bool { return mayResume(ctx, out, c.Resume) },
	}, nil
}

func mayResume(ctx context.Context, out *streams, resume bool) bool {
	return resume || isTerminal(os.Stdin) && agrees(ctx, out.Err, "Is every guard and sequence named, so that the cluster may resume?")
}

func (c *applyCommand) checkRecoveryFlags() error {
	switch info, err := os.Stat(c.FromBackup); {
	case c.NewCluster || c.RotateCA != "" || c.Restart:
		return lease.BadRequest("--recover", "cannot be combined with --new-cluster, --rotate-ca or --restart")
	case c.AbandonRecovery:
		return lease.BadRequest("--recover", "cannot be combined with --abandon-recovery")
	case c.FromBackup != "" && (err != nil || info.IsDir()):
		return lease.BadRequest("--from-backup", "must be a file that exists, not %q", c.FromBackup)
	case slices.Contains(c.Lost, c.Survivor):
		return lease.BadRequest("--survivor", "must not name %s, which is --lost", c.Survivor)
	}
	return cmp.Or(checkSource(c.Survivor, c.FromBackup, c.WithoutBackup, c.DiscardData), checkStarts(c.Sequence))
}

// checkSource validates the flags that say where a new cluster gets its state.
func checkSource(survivor, fromBackup string, withoutBackup, discardData bool) error {
	switch {
	case withoutBackup && (fromBackup != "" || survivor != ""):
		return lease.BadRequest("--without-backup", "cannot be combined with --from-backup or --survivor")
	case discardData && fromBackup == "" && !withoutBackup:
		return lease.BadRequest("--discard-data", "requires --from-backup or --without-backup")
	}
	return nil
}

// showRecovery prints where the new cluster's tokens and sequences will continue. With --json, it prints only if the
// user is about to be asked for confirmation, and then prints to stderr.
func showRecovery(out *streams, plan *recovery.Plan, resume bool) {
	if out.JSON && (resume || !isTerminal(os.Stdin)) {
		return
	} else if out.JSON {
		out = &streams{Out: out.Err, Err: out.Err}
	}
	// Ignore a write error. The command fails with the same error when it prints its final result.
	_ = out.print(nil, func(w io.Writer) {
		fmt.Fprintln(w)
		printPlan(w, plan)
	})
	warnOfGrowth(out, "this floor", tokensAndSequences, plan.LastToken, plan.Floor)
}
