package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"time"

	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
	"github.com/highwater/highwater/test/bench/table"
)

const memoryMethod = `## Memory and restart

RSS is that of the largest of three nodes while 64 minimal clients acquire and release: at the end, and at its peak.
The first cluster sees %s such leases. A second one is filled through /v1/batch and loaded for %v at each size.
Restart is the median of %d, from starting a killed follower until it is ready and has every lease.

`

// footprint measures the memory and restart time of one binary.
type footprint struct {
	*benchmark
	service   *system.Highwater
	labels    []string
	values    []float64
	elections int
}

func (b *benchmark) memory(ctx context.Context) error {
	fmt.Printf(memoryMethod, whole(float64(b.Churn)), b.LoadTime, b.Repeats)
	t := table.Table{{"One node", "Highwater"}}
	all := []*footprint{{benchmark: b, service: &system.Highwater{Binary: b.Highwater}}}
	if b.compares("baseline") {
		t[0] = append(t[0], "Baseline", "Ratio")
		all = append(all, &footprint{benchmark: b, service: &system.Highwater{Binary: b.Baseline}})
	}
	for _, step := range []func(*footprint, context.Context) error{(*footprint).churn, (*footprint).fill} {
		for _, f := range all {
			if err := step(f, ctx); err != nil {
				return err
			}
		}
	}
	current, elections := all[0], fmt.Sprint(all[0].elections)
	for i, label := range current.labels {
		t.Add(label, rounded(current.values[i]))
	}
	for _, baseline := range all[1:] {
		for i, value := range baseline.values {
			t[i+1] = append(t[i+1], rounded(value), ratio(current.values[i], value))
		}
		elections += fmt.Sprintf(", and %d with the baseline", baseline.elections)
	}
	fmt.Printf("%v\nElections: %s.\n\n", t, elections)
	return nil
}

func (f *footprint) add(label string, value float64) {
	log.Printf("%s: %s: %.0f", f.service.Binary, label, value)
	f.labels, f.values = append(f.labels, label), append(f.values, value)
}

func (f *footprint) churn(ctx context.Context) error {
	cluster, err := system.Start(ctx, f.service, 3, f.work)
	if err != nil {
		return err
	}
	defer cluster.Close()
	if err := f.measureRSS(ctx, cluster, "after "+whole(float64(f.Churn))+" leases have ended", f.Churn); err != nil {
		return err
	}
	return f.countElections(ctx, cluster)
}

func (f *footprint) fill(ctx context.Context) error {
	cluster, err := system.Start(ctx, f.service, 3, f.work)
	if err != nil {
		return err
	}
	defer cluster.Close()
	nodes, err := cluster.Nodes(ctx)
	if err != nil {
		return err
	}
	filled := 0
	for _, leases := range f.Leases {
		if err := f.service.Fill(ctx, nodes[0], filled, leases); err != nil {
			return err
		}
		filled = leases
		if err := f.measureRSS(ctx, cluster, "with "+whole(float64(leases))+" leases", 0); err != nil {
			return err
		}
	}
	if err := f.countElections(ctx, cluster); err != nil {
		return err
	}
	return f.measureRestart(ctx, cluster, filled)
}

// measureRSS applies load for at least --load-time and at least the given number of cycles.
func (f *footprint) measureRSS(ctx context.Context, cluster *system.Cluster, label string, cycles int64) error {
	run, err := startLoad(ctx, cluster, load.Cycle, 64, system.Spread)
	if err != nil {
		return err
	}
	var usage system.Usage
	var peak float64
	filled := cycles == 0
	for began := time.Now(); err == nil && !run.Failed() && (cycles > 0 || time.Since(began) < f.LoadTime); {
		cycles -= run.Measure(100 * time.Millisecond).Operations
		usage, err = cluster.Usage()
		peak = max(peak, usage.RSS)
	}
	if err := cmp.Or(run.Stop(), err); err != nil {
		return fmt.Errorf("%s: %s: %w", f.service.Binary, label, err)
	}
	f.add("RSS "+label+", MiB", usage.RSS)
	if filled {
		f.add("Peak RSS "+label+", MiB", peak)
	}
	return nil
}

func (f *footprint) countElections(ctx context.Context, cluster *system.Cluster) error {
	elections, err := cluster.Elections(ctx)
	f.elections += elections
	return err
}

func (f *footprint) measureRestart(ctx context.Context, cluster *system.Cluster, leases int) error {
	var times []float64
	for i := range f.Repeats {
		nodes, err := cluster.Nodes(ctx)
		if err != nil {
			return err
		}
		follower := nodes[1+i%2]
		follower.Kill()
		began := time.Now()
		if err := cluster.Restart(ctx, follower); err != nil {
			return err
		}
		if err := f.service.AwaitLeases(ctx, follower, leases); err != nil {
			return err
		}
		times = append(times, time.Since(began).Seconds()*1000)
	}
	f.add("Restart to ready with "+whole(float64(leases))+" leases, ms", median(times))
	return nil
}
