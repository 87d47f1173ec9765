package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
	"github.com/highwater/highwater/test/bench/table"
)

const latencyMethod = `## Network latency

Three nodes of Highwater with TLS and the default timeouts, under Go clients, with a proxy that delays traffic between
the nodes. At each round trip, one run per column of %v or 20 round trips, whichever is longer, and then %d frozen
leaders.

`

var latencyRows = []row{
	{work: load.Sequence, workers: 16, placement: system.AtLeader},
	{work: load.Sequence, workers: 16, placement: system.AtFollower},
	{work: load.Cycle, workers: 64, placement: system.Spread},
}

// latency shows which round trips Highwater's default timeouts tolerate.
func (b *benchmark) latency(ctx context.Context) error {
	fmt.Printf(latencyMethod, b.Duration, b.Freezes)
	t := table.Table{{
		"Round trip, ms", "Write at the leader, median ms", "Write at a follower, median ms",
		"Acquire + release per second, 64 clients", "Elections under load",
		"Frozen leader, median (worst) ms", "Terms per frozen leader",
	}}
	defer func() { fmt.Println(t) }() // a round trip that fails does not discard the shorter ones
	for _, roundTrip := range b.LongRoundTrips {
		cells, err := b.measureLatency(ctx, roundTrip)
		if err != nil {
			return fmt.Errorf("round trip of %v: %w", roundTrip, err)
		}
		log.Print(roundTrip, " round trip: ", cells)
		t.Add(fmt.Sprint(roundTrip.Seconds()*1000), cells...)
	}
	return nil
}

func (b *benchmark) measureLatency(ctx context.Context, roundTrip time.Duration) ([]string, error) {
	service := &system.Highwater{Binary: b.Highwater, GoClient: true, TLS: true}
	cluster, err := system.StartDelayed(ctx, service, 3, b.work, roundTrip)
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	runs := make(series, len(latencyRows))
	for i, r := range latencyRows {
		if runs[i].Sample, err = measureSteady(ctx, cluster, r, max(b.Duration, 20*roundTrip)); err != nil {
			return nil, err
		}
	}
	elections, err := cluster.Elections(ctx)
	if err != nil {
		return nil, err
	}
	cells := []string{whole(p50(runs[0])), whole(p50(runs[1])), whole(rate(runs[2])), fmt.Sprint(elections)}
	if b.Freezes == 0 {
		return append(cells, absent, absent), nil
	}
	gaps, last, err := loseLeaders(ctx, cluster, (*system.Node).Freeze, b.Freezes)
	if err != nil {
		return nil, err
	}
	if err := cluster.Restart(ctx, last); err != nil {
		return nil, err
	}
	terms, err := cluster.Elections(ctx)
	return append(cells, fmt.Sprintf("%s (%s)", whole(median(gaps)), whole(slices.Max(gaps))),
		fmt.Sprintf("%.1f", float64(terms)/float64(b.Freezes))), err
}

// measureSteady measures a row whose operations may take a large part of d.
func measureSteady(ctx context.Context, cluster *system.Cluster, r row, d time.Duration) (load.Sample, error) {
	run, err := startLoad(ctx, cluster, r.work, r.workers, r.placement)
	if err != nil {
		return load.Sample{}, err
	}
	run.Settle(min(d/5, 400*time.Millisecond), int64(r.workers))
	sample := run.MeasureAligned(d)
	return sample, run.Stop()
}
