package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/scripts/comparison/delay"
	"github.com/highwater/highwater/scripts/comparison/load"
	"github.com/highwater/highwater/scripts/comparison/system"
	"github.com/highwater/highwater/scripts/comparison/table"
)

const distantMethod = `## Distant nodes

Three nodes each, with a proxy that delays traffic between them, or with a delay before each fsync.
Medians of %d interleaved runs of %v.

- Each client uses one node, without a delay. "All nodes" and the waiters are placed round robin from the leader.
- An acquire + release is two writes. Handover latency includes the time in the queue.
- Packet loss applies to all of loopback, so also to clients. Its runs are five times as long.

`

const distantTitle = "Operations/s (median latency, ms)"

func (b *benchmark) distant(ctx context.Context) error {
	rows := b.selectRows(distantRows)
	if len(rows) == 0 {
		return fmt.Errorf("--rows must include one of %s", strings.Join(rowIDs(distantRows), ", "))
	}
	fmt.Printf(distantMethod, b.Repeats, b.Duration)
	if err := printRoundTrips(b.RoundTrips); err != nil {
		return err
	}
	// With every address, the Go client would move to the leader, and reach it without crossing the network.
	systems := b.systems()
	systems["go-client"] = contender{name: systems["go-client"].name, service: systems["go-client"].service}
	systems["go-pinned"] = systems["go-client"]
	delete(systems, "go-balanced")
	contenders, reference := b.choose(systems)
	for _, c := range contenders {
		defer c.stop()
	}

	g := grid{contenders: contenders}
	var err error
	for _, delays := range b.delays() {
		delayed := withDelays(rows, delays)
		g.rows = append(g.rows, delayed...)
		if err = b.measureDelayed(ctx, grid{delayed, contenders}, delays); err != nil {
			break
		}
	}
	results := g.table(distantTitle, func(s series) string {
		return fmt.Sprintf("%s (%.1f)", whole(median(s.of(rate))), median(s.of(p50)))
	})
	if b.Loss > 0 && err == nil {
		for _, c := range contenders {
			c.stop()
		}
		var lossy table.Table
		lossy, err = b.measureLoss(ctx)
		results = append(results, lossy...)
	}
	fmt.Println(results)
	g.printDetails(reference)
	g.printElections()
	return errors.Join(err, g.failures())
}

func (o *options) delays() (all []system.Delays) {
	for _, d := range o.RoundTrips {
		all = append(all, system.Delays{RoundTrip: d})
	}
	if o.FsyncDelay > 0 {
		all = append(all, system.Delays{Fsync: o.FsyncDelay})
	}
	return all
}

// printRoundTrips shows how accurate the proxy is on this machine.
func printRoundTrips(roundTrips []time.Duration) error {
	for _, d := range roundTrips {
		if d == 0 {
			continue
		}
		measured, err := delay.MeasureRoundTrip(d)
		if err != nil {
			return err
		}
		fmt.Printf("An echo through the idle proxy for a %v takes %.2f ms.\n\n",
			system.Delays{RoundTrip: d}, measured.Seconds()*1000)
	}
	return nil
}

// withDelays returns copies of the rows that are named after the delays.
func withDelays(rows []row, delays system.Delays) []row {
	rows = slices.Clone(rows)
	for i, r := range rows {
		rows[i].id, rows[i].label = fmt.Sprint(r.id, ", ", delays), fmt.Sprint(delays, ": ", r.label)
	}
	return rows
}

// measureDelayed fills the grid's cells. All clusters keep running between turns, which saves most of the time.
func (b *benchmark) measureDelayed(ctx context.Context, g grid, delays system.Delays) error {
	for _, c := range g.contenders {
		if err := b.prepareDelayed(ctx, c, g.rows, delays); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return b.rotate(g.contenders, func(c *contender) error {
		for _, r := range g.rows {
			sample, err := measureSteady(ctx, c.cluster, r, b.Duration)
			cell := c.cell(r.id)
			if err != nil {
				log.Printf("%-32s %-25s FAILED: %v", r.id, c.name, err)
				cell.fail(err)
				continue
			}
			log.Printf("%-32s %-25s %7.1f/s %7.1f ms", r.id, c.name, sample.Rate, sample.P50.Seconds()*1000)
			cell.runs[r.placement] = append(cell.runs[r.placement], measurement{Sample: sample})
		}
		elections, err := c.cluster.Elections(ctx)
		c.elections += elections
		return err
	})
}

// prepareDelayed gives c a warm cluster with the delays. A JVM is kept from one round trip to the next, and warms up
// without the network's delay, which would leave it too few operations to compile its code.
func (b *benchmark) prepareDelayed(ctx context.Context, c *contender, rows []row, delays system.Delays) (err error) {
	if c.jvm && c.cluster != nil && c.cluster.RoundTrip() > 0 && delays.RoundTrip > 0 {
		return c.cluster.SetRoundTrip(delays.RoundTrip)
	}
	c.stop()
	if c.cluster, err = system.StartDelayed(ctx, c.service, 3, b.work, delays); err != nil {
		return err
	}
	log.Print("warming up ", c.name)
	if !c.jvm {
		_, err := c.measure(ctx, row{work: load.Cycle, workers: 64}, system.Spread, b.WarmUp)
		return err
	}
	if err := c.cluster.SetRoundTrip(0); err != nil {
		return err
	}
	c.warm(ctx, rows, b.WarmUp*jvmWarmUp)
	return c.cluster.SetRoundTrip(delays.RoundTrip)
}

// measureSteady measures a row whose operations may take a large part of d.
func measureSteady(ctx context.Context, cluster *system.Cluster, r row, d time.Duration) (load.Sample, error) {
	run, err := startLoad(ctx, cluster, r.work, r.workers, r.placement)
	if err != nil {
		return load.Sample{}, err
	}
	// A queue has its full length once every waiter has had a turn.
	run.Settle(min(d/5, 400*time.Millisecond), int64(r.workers))
	sample := run.MeasureAligned(d)
	return sample, run.Stop()
}
