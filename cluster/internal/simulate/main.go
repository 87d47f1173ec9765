// Simulate runs the random search of package cluster's tests in worker processes. Start it with scripts/simulate.
//
// Each run has a process of its own, so that it depends on nothing but its seed. A violation, a panic and a hang are
// treated alike: the run's directory is kept, and the search continues.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/plant"
)

const usage = `usage: scripts/simulate [FLAGS] [DURATION]

Runs clusters under random faults in simulated time, for DURATION (default 2m, or no limit with -runs).
The exit code is 0 without violations, 1 with any, and 2 after an error. See docs/internals/simulation.md.

`

var fixNames = strings.Join(plant.Names(plant.Simulation), ", ")

type options struct {
	duration      time.Duration
	workers, runs int
	seed          uint64
	repeat, first bool
	replay, twice bool
	hang          time.Duration
	memory        int64 // replaces maxWorkerMemory in tests
	keep          string
	with, without string
}

func parse(args []string) (o options, err error) {
	flags := flag.NewFlagSet("simulate", flag.ExitOnError)
	flags.Usage = func() {
		fmt.Fprint(flags.Output(), usage)
		flags.PrintDefaults()
	}
	flags.IntVar(&o.workers, "workers", runtime.GOMAXPROCS(0), "number of processes, each of which uses one core")
	flags.IntVar(&o.runs, "runs", 0, "stop after this many runs")
	flags.Uint64Var(&o.seed, "seed", 0, "seed of the first run (default random)")
	replay := flags.String("replay", "", "make only the run of this `seed`, keep its files and print its hash")
	flags.BoolVar(&o.twice, "twice", false, "make each run twice, and report any difference as a violation")
	flags.BoolVar(&o.repeat, "repeat", false, "use the same seed for every run, where seeds cannot be replayed")
	flags.BoolVar(&o.first, "first", false, "stop at the first violation")
	flags.DurationVar(&o.hang, "hang", time.Minute, "real time after which a run counts as hung")
	flags.StringVar(&o.keep, "keep", "", "directory for failed and replayed runs (default a new temporary one)")
	flags.StringVar(&o.with, "with", "", "add this `fault` to every run")
	flags.StringVar(&o.without, "without", "", "take out a fix, to test the search itself: "+fixNames)
	flags.Parse(args)
	if flags.NArg() > 0 {
		text := flags.Arg(0)
		if o.duration, err = time.ParseDuration(text); err != nil || o.duration <= 0 {
			return o, fmt.Errorf("DURATION: must be positive with a unit, such as 90s or 10m, not %q", text)
		}
		flags.Parse(flags.Args()[1:])
		if flags.NArg() > 0 {
			return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
		}
	}
	if o.replay = *replay != ""; o.replay {
		if o.seed != 0 || o.runs != 0 || o.duration != 0 {
			return o, errors.New("-replay: makes one run, so it takes no -seed, -runs or DURATION")
		}
		if o.seed, err = strconv.ParseUint(*replay, 10, 64); err != nil || o.seed == 0 {
			return o, fmt.Errorf("-replay: must be a seed, which is a positive integer, not %q", *replay)
		}
		o.runs, o.workers = 1, 1
	}
	switch {
	case o.without != "" && plant.Simulation[o.without] == nil:
		return o, fmt.Errorf("-without: must be one of %s, not %q", fixNames, o.without)
	case o.workers < 1:
		return o, fmt.Errorf("-workers: must be at least 1, not %d", o.workers)
	case o.runs < 0:
		return o, fmt.Errorf("-runs: must be at least 1, or 0 for no limit, not %d", o.runs)
	case o.hang <= 0:
		return o, fmt.Errorf("-hang: must be positive, not %v", o.hang)
	case o.duration == 0 && o.runs == 0:
		o.duration = 2 * time.Minute
	}
	if o.seed == 0 {
		o.seed = 1 + rand.Uint64N(1e12)
	}
	return o, nil
}

func main() {
	violations, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "simulate:", err)
		os.Exit(2)
	}
	os.Exit(min(violations, 1))
}

func run(args []string) (violations int, err error) {
	o, err := parse(args)
	if err != nil {
		return 0, err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir, err := os.MkdirTemp("", "highwater-simulate-build-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	program, unseeded, err := build(ctx, dir, o)
	if err != nil {
		return 0, err
	}
	if unseeded != nil {
		fmt.Println(unseeded)
	}
	s := &search{options: o, seeded: unseeded == nil, out: os.Stdout, command: []string{
		program, "-test.run=^TestRandomFaultsBreakNoInvariant$",
	}}
	err = s.run(ctx)
	return s.violations, err
}
