package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
	"github.com/highwater/highwater/test/bench/table"
)

const overloadMethod = `## Overload

Each row is one run on three new nodes, whose every fsync is slow for %v. Clients know all nodes, and have their
default settings and TTL. Requests and connections are counted by the nodes. Highwater's Raft timeout is 1 s, like
etcd's, so that a lack of CPU time causes no election.

`

// overloadInput is one kind of trouble, which each client meets in turn.
type overloadInput struct {
	id, title string
	task      string // sequence, hold or cycle
	count     int    // calls per second, leases or clients
	fsync     time.Duration
	memory    string // the nodes' GOMEMLIMIT
	columns   []string
	measure   func(*trial, context.Context) ([]string, error)
}

var overloadInputs = []overloadInput{
	{
		id: "backlog", title: "70 sequence calls/s with a timeout of 4 s, fsync of 0.6 s",
		task: "sequence", count: 70, fsync: 600 * time.Millisecond, measure: (*trial).goodput,
		columns: []string{"Calls/s before", "Slow, early", "Slow, late", "After", "Not applied", "Unknown"},
	},
	{
		id: "holders", title: "2,000 leases on one client, fsync of 1.5 s",
		task: "hold", count: 2000, fsync: 1500 * time.Millisecond, measure: (*trial).connections,
		columns: []string{"Leases lost", "Most connections", "Slowest write, ms"},
	},
	{
		id: "flood", title: "20 leases beside 450 callers of batches, 256 MiB, fsync of 0.6 s",
		task: "hold", count: 20, fsync: 600 * time.Millisecond, memory: "256MiB", measure: (*trial).flood,
		columns: []string{"Leases lost", "Batches/s"},
	},
	{
		id: "crowd", title: "256 clients that hold, release and pause for 1 s, fsync of 1.5 s",
		task: "cycle", count: 256, fsync: 1500 * time.Millisecond, measure: (*trial).requests,
		columns: []string{"Calls", "Failed", "Requests per call"},
	},
}

func (b *benchmark) overload(ctx context.Context) (failed error) {
	fmt.Printf(overloadMethod, b.SlowTime)
	for _, input := range overloadInputs {
		if !slices.Contains(b.Inputs, input.id) {
			continue
		}
		clients := slices.Clone(b.Languages)
		for _, peer := range []string{"etcd", "zookeeper"} {
			if input.task == "sequence" && b.compares(peer) {
				clients = append(clients, peer)
			}
		}
		results := table.Table{slices.Concat([]string{input.title}, input.columns, []string{"Elections"})}
		for _, client := range clients {
			cells, err := b.runTrial(ctx, input, client)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case err != nil:
				failed = errors.Join(failed, fmt.Errorf("%s, %s: %w", input.id, client, err))
			default:
				log.Printf("%-8s %-10s %v", input.id, client, cells)
				results.Add(client, cells...)
			}
		}
		fmt.Println(results)
	}
	return failed
}

// runTrial measures one client, which is named after its language or its peer.
func (b *benchmark) runTrial(ctx context.Context, input overloadInput, client string) (_ []string, err error) {
	t := &trial{fsync: input.fsync, slowTime: b.SlowTime}
	t.highwater = &system.Highwater{Binary: b.Highwater, GoClient: true, Memory: input.memory}
	t.highwater.Flags = []string{"--raft-timeout=1s"}
	var service system.Service = t.highwater
	if peer, ok := b.systems()[client]; ok {
		service = peer.service
	}
	if t.cluster, err = system.StartDelayed(ctx, service, 3, b.work, system.AdjustableFsync); err != nil {
		return nil, err
	}
	defer t.cluster.Close()
	nodes, err := t.cluster.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	task := b.overloadTask(input, client, t.cluster, t.highwater.Endpoints(nodes))
	if t.tally, err = load.StartTask(ctx, task, input.count); err != nil {
		return nil, err
	}
	cells, err := input.measure(t, ctx)
	if err := errors.Join(err, t.tally.Stop()); err != nil {
		return nil, err
	}
	elections, err := t.cluster.Elections(ctx)
	return append(cells, fmt.Sprint(elections)), err
}

func (b *benchmark) overloadTask(input overloadInput, client string, c *system.Cluster, endpoints []string) load.Task {
	args := []string{input.task, strings.Join(endpoints, ","), fmt.Sprint(input.count)}
	switch {
	case client == "python":
		return system.Task(append(b.pythonWorker("overload.py"), args...))
	case client == "typescript":
		return system.Task(append([]string{node, filepath.Join(b.work, "typescript", workersDir, "overload.js")}, args...))
	case client == "java":
		return system.Task(b.javaWorker("Overload", args...))
	case input.task == "hold":
		return load.Holders(endpoints, input.count)
	case input.task == "cycle":
		return load.Cyclers(endpoints, input.count, 0)
	}
	return steadyCalls(c, input.count)
}

// steadyCalls is [load.Steady] on the Go client of the cluster's system.
func steadyCalls(c *system.Cluster, rate int) load.Task {
	return func(ctx context.Context, report func(load.Result)) error {
		clients, err := c.Dial(ctx, system.SharedAll, 1)
		if err != nil {
			return err
		}
		defer load.Close(clients)
		return load.Steady(clients[0], rate)(ctx, report)
	}
}
