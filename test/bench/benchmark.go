package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
	"github.com/highwater/highwater/test/bench/table"
)

// benchmark is one invocation. Results go to stdout and progress to stderr.
type benchmark struct {
	options
	work string // holds every file that is created
	etcd string // the binary
}

var sections = map[string]func(*benchmark, context.Context) error{
	"throughput": (*benchmark).throughput,
	"clients":    (*benchmark).clients,
	"costs":      (*benchmark).costs,
	"memory":     (*benchmark).memory,
	"failover":   (*benchmark).failover,
	"latency":    (*benchmark).latency,
}

// Run is called by kong. A section that fails does not prevent the later ones.
func (o *options) Run(ctx context.Context) error {
	if len(o.Sections) == 0 {
		o.Sections = []string{"throughput", "clients", "costs", "memory", "failover"}
	}
	work, err := os.MkdirTemp(o.Dir, "highwater-compare-")
	if err != nil {
		return hint.With(err, "set --dir to a writable directory")
	}
	defer os.RemoveAll(work)
	b := &benchmark{options: *o, work: work}
	setup := table.Table{{"Setup", ""}}
	if err := describeMachine(ctx, o.Dir, &setup); err != nil {
		return err
	}
	if err := b.preparePrograms(ctx, &setup); err != nil {
		return err
	}
	if o.SplitCores {
		nodes, clients, err := system.SplitCores()
		if err != nil {
			return err
		}
		setup.Add("Cores", fmt.Sprintf("nodes on %s, clients on %s", nodes, clients))
	}
	fmt.Println(setup)

	var failed error
	for _, name := range o.Sections {
		steal := watchSteal()
		err := sections[name](b, ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		fmt.Printf("Steal time: %.0f%% of the CPU time.\n\n", steal())
		if err != nil {
			fmt.Printf("**FAILED**\n\n```\n%v\n```\n\n", err)
			failed = errors.Join(failed, fmt.Errorf("section %s failed", name))
		}
	}
	return failed
}

func startLoad(ctx context.Context, c *system.Cluster, work load.Workload, workers int, p system.Placement,
) (*load.Run, error) {
	clients, err := c.Dial(ctx, p, workers)
	if err != nil {
		return nil, err
	}
	runtime.GC() // no run pays for the garbage of the previous one
	return load.Start(ctx, work, workers, clients), nil
}
