package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/highwater/highwater/scripts/comparison/load"
	"github.com/highwater/highwater/scripts/comparison/system"
	"github.com/highwater/highwater/scripts/comparison/table"
)

const faultsMethod = `## Soak with faults

The history of leases is filled first. Then Go clients hold 500 leases and make 20 sequence calls a second,
64 hold and release, and 16 wait for one name. Before each row a node is killed and restarted, the leader is
frozen, and every fsync takes 0.6 s, for %v each.
One node is never killed, so that a leak can accumulate, and the figures are its own. Otherwise the leader is killed.

`

// faultRounds is the number of rows. The first third warms up, and the other two are compared.
const faultRounds = 15

var resourceTitles = []string{
	"Node's RSS, MiB", "Goroutines", "Descriptors", "Disk, MiB", "Clients' RSS, MiB", "Goroutines", "Descriptors",
}

func (b *benchmark) faults(ctx context.Context) (err error) {
	round := b.FaultsTime / faultRounds
	fmt.Printf(faultsMethod, round/12)
	service := &system.Highwater{Binary: b.Highwater, GoClient: true}
	cluster, err := system.StartDelayed(ctx, service, 3, b.work, system.AdjustableFsync)
	if err != nil {
		return err
	}
	defer cluster.Close()
	nodes, err := cluster.Nodes(ctx)
	if err != nil {
		return err
	}
	if err := load.FillHistory(ctx, service.Endpoints(nodes)); err != nil {
		return err
	}
	debug.FreeOSMemory() // exclude earlier sections from the clients' RSS
	survivor, endpoints := nodes[1], service.Endpoints(nodes)
	var tallies []*load.Tally
	for _, work := range []struct {
		task  load.Task
		ready int
	}{
		{load.Holders(endpoints, 500), 500}, {steadyCalls(cluster, 20), 1},
		{load.Cyclers(endpoints, 64, 0), 1}, {load.Cyclers(endpoints, 16, time.Minute), 1},
	} {
		tally, failed := load.StartTask(ctx, work.task, work.ready)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, tally.Stop()) }()
		tallies = append(tallies, tally)
	}

	fmt.Print(table.Table{append([]string{"Time", "Successes", "Not applied", "Unknown", "Lost"}, resourceTitles...)})
	history, began := make([][]float64, len(resourceTitles)), time.Now()
	for range faultRounds {
		if err := injectFaults(ctx, cluster, survivor, round); err != nil {
			return err
		}
		used, err := resources(ctx, service, survivor)
		if err != nil {
			return err
		}
		cells := append([]string{time.Since(began).Round(time.Second).String()}, totals(tallies)...)
		for i, value := range used {
			history[i], cells = append(history[i], value), append(cells, whole(value))
		}
		fmt.Print(table.Row(cells...))
	}
	cells := []string{"Peak of the last third, over the middle's", absent, absent, absent, absent}
	for _, values := range history {
		const third = faultRounds / 3
		cells = append(cells, ratio(slices.Max(values[2*third:]), slices.Max(values[third:2*third])))
	}
	fmt.Println(table.Row(cells...))
	return nil
}

// injectFaults causes each kind of fault in a third of the round, and leaves three quarters of that for the recovery.
func injectFaults(ctx context.Context, c *system.Cluster, survivor *system.Node, round time.Duration) error {
	last := func() error {
		load.Sleep(ctx, round/12)
		return ctx.Err()
	}
	for _, fault := range []func(leaderFirst []*system.Node) error{
		func(nodes []*system.Node) error {
			victim := nodes[slices.IndexFunc(nodes, func(n *system.Node) bool { return n != survivor })]
			victim.Kill()
			return cmp.Or(last(), c.Restart(ctx, victim))
		},
		func(nodes []*system.Node) error {
			nodes[0].Freeze()
			defer nodes[0].Resume()
			return last()
		},
		func([]*system.Node) error { return whileSlow(c, 600*time.Millisecond, last) },
	} {
		nodes, err := c.Nodes(ctx)
		if err == nil {
			err = fault(nodes)
		}
		if err != nil {
			return err
		}
		load.Sleep(ctx, round/4)
	}
	return nil
}

func totals(tallies []*load.Tally) (cells []string) {
	for _, result := range []load.Result{load.OK, load.Refused, load.Unknown, load.Lost} {
		sum := 0.0
		for _, t := range tallies {
			sum += t.Counts()[result]
		}
		cells = append(cells, whole(sum))
	}
	return cells
}

// resources returns a value for each of resourceTitles.
func resources(ctx context.Context, h *system.Highwater, n *system.Node) ([]float64, error) {
	rss, errRSS := h.Gauge(ctx, n, "process_resident_memory_bytes")
	goroutines, errGoroutines := h.Gauge(ctx, n, "go_goroutines")
	files, errFiles := h.Gauge(ctx, n, "process_open_fds")
	disk, errDisk := n.DiskUsage()
	own, errOwn := system.ProcessUsage(os.Getpid())
	ownFiles, errOwnFiles := os.ReadDir("/proc/self/fd")
	return []float64{
		rss / (1 << 20), goroutines, files, disk, own.RSS, float64(runtime.NumGoroutine()), float64(len(ownFiles)),
	}, cmp.Or(errRSS, errGoroutines, errFiles, errDisk, errOwn, errOwnFiles)
}
