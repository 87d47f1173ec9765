//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/chaos"
	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Limits of a run.
const (
	minChaosDuration = 5 * time.Second
	maxChaosDuration = time.Hour // the checker holds the entire history in memory
	maxChaosClients  = 1000
)

type chaosCommand struct {
	printFlags
	Duration  time.Duration `default:"60s" help:"How long to inject faults: 5s to 1h. The last repair and the checks follow."`
	Seed      uint64        `placeholder:"N" help:"Seed for faults and requests. Default: random, and printed."`
	Clients   int           `default:"16" help:"Number of concurrent clients."`
	Workloads []string      `placeholder:"NAME" help:"Workloads to run: ${workloads}. Default: all."`
	Postgres  string        `placeholder:"URL" help:"Also write to the guarded table highwater_chaos in this database."`
	Dir       string        `placeholder:"DIR" help:"New directory for history, logs and data. Default: temporary."`

	Nodes    int      `default:"3" help:"Number of nodes to start: 3 to 9."`
	LogStore string   `enum:"wal,bolt" default:"wal" help:"Log store of the nodes: wal or bolt."`
	Faults   []string `placeholder:"KIND" help:"Faults to inject: ${faults}. Default: all available."`
	Netns    bool     `help:"Run each node in a network namespace. Requires root, iproute2 and iptables."`

	// Endpoints has no environment variable, because a HIGHWATER_ENDPOINTS that is set for other commands must not put
	// load on a real cluster.
	Endpoints []string `env:"-" placeholder:"URL" help:"Test an existing cluster. Only --break and --tolerate inject faults."`
	Break     []string `env:"-" sep:"none" placeholder:"COMMAND" help:"Shell command that causes and repairs a fault. Repeatable."`
	Tolerate  []string `env:"-" sep:"none" placeholder:"COMMAND" help:"Like --break, but no holder may lose its lease. Repeatable."`
	clientTLSFlags
}

func (c *chaosCommand) Validate() error {
	if c.Duration < minChaosDuration || c.Duration > maxChaosDuration {
		return lease.BadRequest("--duration", "must be %v to %v, not %v",
			minChaosDuration, maxChaosDuration, c.Duration)
	}
	badClients := checkRange("--clients", c.Clients, 1, maxChaosClients)
	if err := cmp.Or(badClients, checkRange("--nodes", c.Nodes, 3, maxDevNodes)); err != nil {
		return err
	}
	if len(c.Endpoints) == 0 && len(c.Break) > 0 {
		return hint.With(lease.BadRequest("--break", "requires --endpoints"), "use --faults for a local test cluster")
	}
	for _, command := range c.Tolerate {
		switch {
		case len(c.Endpoints) == 0:
			return hint.With(lease.BadRequest("--tolerate", "requires --endpoints"), "use --faults for a local test cluster")
		case strings.TrimSpace(command) == "":
			return lease.BadRequest("--tolerate", "must be a shell command, not empty")
		case slices.Contains(c.Break, command):
			return lease.BadRequest("--tolerate", "must not repeat a command of --break: %q", command)
		}
	}
	if len(c.Endpoints) > 0 && (len(c.Faults) > 0 || c.Netns) {
		return hint.With(lease.BadRequest("--endpoints", "cannot be combined with --faults or --netns"),
			"use --break or --tolerate to inject faults into an existing cluster")
	}
	return cmp.Or(checkChoices("--faults", c.Faults, chaos.Faults()),
		checkChoices("--workloads", c.Workloads, chaos.Workloads()))
}

// rerunWithMounts runs the command again in a namespace where it may mount small disks, and reports whether it did. The
// variable is nil on platforms without namespaces.
var rerunWithMounts func(ctx context.Context, self string) (bool, error)

func checkChoices(flag string, given, known []string) error {
	for _, one := range given {
		if !slices.Contains(known, one) {
			return lease.BadRequest(flag, "must be one of %s, not %q", strings.Join(known, ","), one)
		}
	}
	return nil
}

func (c *chaosCommand) Run(ctx context.Context, out *streams) error {
	if c.Seed == 0 {
		c.Seed = uint64(rand.Uint32())
	}
	trusted, err := c.load()
	if err != nil {
		return err
	}
	for i, endpoint := range c.Endpoints {
		if _, err := client.New(client.Config{Endpoints: []string{endpoint}}); err != nil {
			return err
		}
		c.Endpoints[i] = strings.TrimRight(endpoint, "/")
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if len(c.Endpoints) == 0 && rerunWithMounts != nil {
		if again, err := rerunWithMounts(ctx, self); again {
			return err
		}
	}
	temporary := c.Dir == ""
	if temporary {
		c.Dir, err = os.MkdirTemp("", fmt.Sprintf("highwater-chaos-%d-", c.Seed))
	} else {
		err = os.Mkdir(c.Dir, 0o755)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(out.Err, "seed %d\n", c.Seed)
	result, err := chaos.Run(ctx, chaos.Config{
		Duration: c.Duration, Seed: c.Seed, Dir: c.Dir, Clients: c.Clients, Workloads: c.Workloads,
		Postgres: c.Postgres, Binary: self, Nodes: c.Nodes, LogStore: c.LogStore, Faults: c.Faults, Namespaces: c.Netns,
		Endpoints: c.Endpoints, Commands: c.Break, Tolerate: c.Tolerate, APIKey: setting.APIKey(), TLS: trusted,
		Note: func(what string) { out.note("%s", what) },
	})
	if err != nil {
		// Remove the directory if it is empty: it has no logs to point to, and would block the next attempt.
		if os.Remove(c.Dir) == nil {
			return err
		}
		return hint.With(err, "%s", cmp.Or(hint.Of(err), "see the logs in "+c.Dir))
	}
	if temporary && result.Folder == "" {
		if err := os.RemoveAll(c.Dir); err != nil {
			return err
		}
	}
	if err := out.print(result, func(w io.Writer) { printChaos(w, result) }); err != nil {
		return err
	}
	return chaosVerdict(result, out)
}

// chaosVerdict returns nil only if the chaos run was conclusive and found no violation.
func chaosVerdict(result chaos.Summary, out *streams) error {
	if len(result.Violations) > 0 {
		return hint.With(errors.New("the run found violations"), "see the history and logs in %s", result.Folder)
	}
	if len(result.Inconclusive) > 0 {
		out.fail(hint.With(errors.New("the run was inconclusive"),
			"repeat it on a quieter machine, or with a longer --duration; the history is in %s", result.Folder))
		return exitStatus(exitInconclusive)
	}
	return nil
}
