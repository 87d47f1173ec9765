package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"syscall"
	"time"

	"github.com/highwater/highwater/test/bench/system"
)

// contender is a column of results: a cluster and the kind of client that uses it.
type contender struct {
	name    string
	service system.Service
	// reference marks those that the others' ratios are relative to.
	reference bool
	nodes     int // default 3
	// jvm marks a service that is slow to warm up.
	jvm bool
	// roams marks a client that chooses its node, and so is given all of them.
	roams bool
	// balanced marks a client that reaches the nodes through a load balancer.
	balanced bool
	// streams marks a service that can renew on a stream.
	streams bool
	workers map[string]system.Worker // by language

	cluster    *system.Cluster
	cells      map[string]*cell // by row ID
	elections  int
	waitingCPU float64 // the seconds that its cluster used during the others' runs
	waited     time.Duration
}

// jvmWarmUp is how many times --warm-up a JVM gets.
const jvmWarmUp = 30

// inTurn returns the contenders in the order of one round. It rotates, so that a drift in the machine's speed affects
// all alike.
func inTurn(contenders []*contender, round int) []*contender {
	first := round % max(len(contenders), 1)
	return slices.Concat(contenders[first:], contenders[:first])
}

// alternate calls run for each contender on one row before it starts the next. So the runs behind a ratio are only
// seconds apart.
func (g grid) alternate(repeats int, run func(*contender, row) error) error {
	for repeat := range repeats {
		for i, r := range g.rows {
			for _, c := range inTurn(g.contenders, repeat+i) {
				if err := run(c, r); err != nil {
					return fmt.Errorf("%s: %w", c.name, err)
				}
			}
		}
	}
	return nil
}

// interleave fills the grid's cells. A run's failure is stored in its cell.
func (b *benchmark) interleave(ctx context.Context, g grid) error {
	for _, c := range g.contenders {
		defer c.stop()
		if err := b.start(ctx, c, g.rows); err != nil {
			return errors.Join(g.failures(), fmt.Errorf("%s: %w", c.name, err))
		}
	}
	if err := g.alternate(b.Repeats, func(c *contender, r row) error { return b.takeTurn(ctx, g, c, r) }); err != nil {
		return errors.Join(g.failures(), err)
	}
	return nil
}

func (b *benchmark) start(ctx context.Context, c *contender, rows []row) (err error) {
	if c.cluster, err = system.Start(ctx, c.service, cmp.Or(c.nodes, 3), b.work); err != nil {
		return err
	}
	warmUp := b.WarmUp
	if c.jvm {
		warmUp *= jvmWarmUp
	}
	log.Print("warming up ", c.name)
	c.warm(ctx, rows, warmUp)
	return ctx.Err()
}

// takeTurn measures a row once, while the other clusters wait.
func (b *benchmark) takeTurn(ctx context.Context, g grid, c *contender, r row) error {
	if !c.streams && slices.ContainsFunc(g.rows, func(plain row) bool { return plain.id == r.streaming }) {
		c.cells[r.id] = c.cell(r.streaming) // the same requests, so the same runs
		return nil
	}
	for _, other := range g.contenders {
		if other != c {
			defer other.wait()()
		}
	}
	c.record(ctx, r, b.Duration)
	elections, err := c.cluster.Elections(ctx)
	c.elections += elections
	return err
}

// wait counts the cluster's CPU time until end is called. Its heartbeats take that from the cluster that is measured.
func (c *contender) wait() (end func()) {
	began := time.Now()
	before, _ := c.cluster.Usage() // a node that has exited fails its own turn
	return func() {
		after, _ := c.cluster.Usage()
		for i := range min(len(before.CPU), len(after.CPU)) {
			c.waitingCPU += after.CPU[i] - before.CPU[i]
		}
		c.waited += time.Since(began)
	}
}

func (c *contender) stop() {
	if c.cluster != nil {
		c.cluster.Close()
		c.cluster = nil
	}
}

// warm runs each row's workload for a share of d, with enough workers to trigger a JIT compiler.
func (c *contender) warm(ctx context.Context, rows []row, d time.Duration) {
	for _, r := range rows {
		r.workers = 64
		_, err := c.measure(ctx, r, system.Spread, d/time.Duration(len(rows)))
		c.cell(r.id).fail(err)
	}
}

// record measures a row once for each placement that applies.
func (c *contender) record(ctx context.Context, r row, d time.Duration) {
	placements := []system.Placement{system.Spread}
	measure := c.measure
	if r.sharing != "" && c.balanced {
		placements = []system.Placement{system.SharedBalanced}
	} else if c.balanced {
		placements = []system.Placement{system.Balanced}
	} else if r.sharing != "" {
		placements = c.service.SharedPlacements()
	} else if r.language != "" {
		placements, measure = []system.Placement{system.SharedLeader}, c.measureWorker
	} else if c.roams {
		placements = []system.Placement{system.Roaming}
	}
	cell := c.cell(r.id)
	for _, p := range placements {
		m, err := measure(ctx, r, p, d)
		if err != nil {
			cell.fail(err)
			continue
		}
		log.Printf("%-19s %-25s %-9s %7.0f/s %6.0f µs CPU", r.id, c.name, p, m.Rate, m.cpu)
		cell.runs[p] = append(cell.runs[p], m)
	}
}

func (c *contender) measure(ctx context.Context, r row, p system.Placement, d time.Duration) (measurement, error) {
	run, err := startLoad(ctx, c.cluster, r.work, r.workers, p)
	if err != nil {
		return measurement{}, err
	}
	run.Measure(min(d, time.Second)) // 256 clients need that long to find the leader and open their connections
	before, errBefore := c.cluster.Usage()
	own := ownCPU()
	sample := run.Measure(d)
	own = ownCPU() - own
	after, errAfter := c.cluster.Usage()
	m := newMeasurement(sample, float64(sample.Operations), before, after)
	m.clientCPU = own.Seconds() * 1e6 / float64(sample.Operations)
	return m, cmp.Or(run.Stop(), errBefore, errAfter)
}

// ownCPU returns the CPU time of this process, which runs the clients.
func ownCPU() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// measureWorker is like measure, but runs the worker program of the row's language, always against the leader.
func (c *contender) measureWorker(ctx context.Context, r row, _ system.Placement, d time.Duration,
) (measurement, error) {
	worker, ok := c.workers[r.language]
	if !ok {
		return measurement{}, errors.ErrUnsupported
	}
	before, errBefore := c.cluster.Usage()
	sample, cycles, err := c.cluster.RunWorker(ctx, worker, r.workers, d/2, d)
	after, errAfter := c.cluster.Usage()
	return newMeasurement(sample, float64(cycles), before, after), cmp.Or(err, errBefore, errAfter)
}

func (c *contender) cell(rowID string) *cell {
	if c.cells == nil {
		c.cells = map[string]*cell{}
	}
	if c.cells[rowID] == nil {
		c.cells[rowID] = &cell{runs: map[system.Placement]series{}}
	}
	return c.cells[rowID]
}
