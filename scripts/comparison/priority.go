package main

import (
	"context"
	"fmt"
	"time"

	"github.com/highwater/highwater/scripts/comparison/load"
	"github.com/highwater/highwater/scripts/comparison/system"
	"github.com/highwater/highwater/scripts/comparison/table"
)

const priorityMethod = `## Leader priority

Three nodes of Highwater, with a proxy that adds a round trip of %v between the third and the other two. 16 Go clients
acquire and release, half of them at each near node. Medians of %d runs of %v.

`

// priority shows what a far leader costs the clients of the near nodes, and that --leader-priority removes that cost.
func (b *benchmark) priority(ctx context.Context) error {
	fmt.Printf(priorityMethod, b.FarRoundTrip, b.Repeats, b.Duration)
	service := &system.Highwater{Binary: b.Highwater, GoClient: true}
	cluster, err := system.StartDelayed(ctx, service, 3, b.work, system.Delays{RoundTrip: b.FarRoundTrip, OneFarNode: true})
	if err != nil {
		return err
	}
	defer cluster.Close()
	t := table.Table{{"Leader", "Acquire + release per second", "Median latency, ms"}}
	measure := func(label string) (err error) {
		runs := make(series, b.Repeats)
		for i := range runs {
			r := row{work: load.Cycle, workers: 16, placement: system.NearSite}
			if runs[i].Sample, err = measureSteady(ctx, cluster, r, b.Duration); err != nil {
				return err
			}
		}
		t.Add(label, whole(median(runs.of(rate))), fmt.Sprintf("%.1f", median(runs.of(p50))))
		return nil
	}
	if err := service.LeadFromLast(ctx, cluster); err != nil {
		return err
	}
	if err := measure("The far node"); err != nil {
		return err
	}
	took, err := service.PreferFirst(ctx, cluster)
	if err != nil {
		return err
	}
	if err := measure("A near node, by priority"); err != nil {
		return err
	}
	fmt.Println(t)
	fmt.Printf("The near node led %v after its restart with a priority.\n\n", took.Round(time.Second/10))
	return nil
}
