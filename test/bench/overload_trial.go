package main

import (
	"context"
	"errors"
	"time"

	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
)

// trial is a running task whose cluster is about to get slow disks. Each measurement returns the cells of a row.
type trial struct {
	highwater       *system.Highwater
	cluster         *system.Cluster
	tally           *load.Tally
	fsync, slowTime time.Duration
}

// whileSlow calls observe while the disks are slow.
func whileSlow(c *system.Cluster, fsync time.Duration, observe func() error) error {
	if err := c.SetFsync(fsync); err != nil {
		return err
	}
	return errors.Join(observe(), c.SetFsync(0))
}

// goodput skips the first tenth of the slow period, when few calls can have finished, and a quarter after it.
func (t *trial) goodput(ctx context.Context) ([]string, error) {
	cells := []string{whole(t.tally.Rate(ctx, t.slowTime/4))}
	err := whileSlow(t.cluster, t.fsync, func() error {
		load.Sleep(ctx, t.slowTime/10)
		cells = append(cells, whole(t.tally.Rate(ctx, t.slowTime*3/10)), whole(t.tally.Rate(ctx, t.slowTime*6/10)))
		return nil
	})
	load.Sleep(ctx, t.slowTime/4)
	after, counts := t.tally.Rate(ctx, t.slowTime/4), t.tally.Counts()
	return append(cells, whole(after), whole(counts[load.Refused]), whole(counts[load.Unknown])), err
}

// connections keeps watching after the disks have recovered, when a backlog can still cost leases.
func (t *trial) connections(ctx context.Context) ([]string, error) {
	most, slowest := 0.0, time.Duration(0)
	probe, err := load.StartTask(ctx, t.highwater.Probe(t.cluster, &slowest), 1)
	if err != nil {
		return nil, err
	}
	watch := func(d time.Duration) error {
		for began := time.Now(); time.Since(began) < d && load.Sleep(ctx, 250*time.Millisecond); {
			open, err := t.highwater.Sum(ctx, t.cluster, "highwater_http_connections", "")
			if err != nil {
				return err
			}
			most = max(most, open-4) // reading the metric takes one at each node, and the probe one
		}
		return nil
	}
	err = errors.Join(whileSlow(t.cluster, t.fsync, func() error { return watch(t.slowTime) }), watch(t.slowTime/2))
	err = errors.Join(err, probe.Stop())
	return []string{whole(t.tally.Counts()[load.Lost]), whole(most), whole(slowest.Seconds() * 1000)}, err
}

func (t *trial) flood(ctx context.Context) ([]string, error) {
	var batches float64
	err := whileSlow(t.cluster, t.fsync, func() error {
		flood, err := load.StartTask(ctx, t.highwater.Flood(t.cluster, 450), 1)
		if err != nil {
			return err
		}
		batches = flood.Rate(ctx, t.slowTime)
		return flood.Stop()
	})
	load.Sleep(ctx, t.slowTime/4)
	return []string{whole(t.tally.Counts()[load.Lost]), whole(batches)}, err
}

// requests counts those that end in the slow period, including renewals and cancelled hedges.
func (t *trial) requests(ctx context.Context) ([]string, error) {
	var requests, succeeded, failed float64
	add := func(sign float64) error {
		sum, err := t.highwater.Sum(ctx, t.cluster, "highwater_http_requests_total", `route="/v1/`)
		counts := t.tally.Counts()
		requests += sign * sum
		succeeded += sign * counts[load.OK]
		failed += sign * (counts[load.Refused] + counts[load.Unknown] + counts[load.Lost])
		return err
	}
	load.Sleep(ctx, t.slowTime/4)
	err := whileSlow(t.cluster, t.fsync, func() error {
		err := add(-1)
		load.Sleep(ctx, t.slowTime)
		return errors.Join(err, add(1))
	})
	return []string{whole(succeeded + failed), whole(failed), ratio(requests, succeeded+failed)}, err
}
