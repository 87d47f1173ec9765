package main

import (
	"context"
	"fmt"

	"github.com/highwater/highwater/test/bench/system"
)

const throughputMethod = `## Throughput

Three nodes each, on loopback with fsync on. Medians of %d interleaved runs of %v.

- All clusters are warmed up first, and keep running. They take turns on each row, in rotating order.
- A ratio divides the runs of the same turn, so its range shows how far the machine's drift leaves it in doubt.
- Clients connect to one node each, round robin from the leader. The Go client knows all nodes, and finds the leader.
- A peer's shared client is measured on the leader, on a follower and (etcd) on all nodes; the best counts.
- etcd does not replicate renewals, and ZooKeeper has no such request. Only etcd can renew on a stream.
- Handover latency includes the time in the queue. RSS includes what earlier runs left.

`

const costsMethod = `## Costs

Each cluster differs from three plain nodes in one way. Go clients; medians of %d interleaved runs of %v.

`

func (b *benchmark) throughput(ctx context.Context) error {
	fmt.Printf(throughputMethod, b.Repeats, b.Duration)
	contenders, reference := b.choose(b.systems())
	return b.compare(ctx, rateTitle, grid{b.selectRows(allRows), contenders}, reference)
}

func (b *benchmark) costs(ctx context.Context) error {
	fmt.Printf(costsMethod, b.Repeats, b.Duration)
	return b.compare(ctx, rateTitle, grid{b.rowsOr("cycle-1", "cycle-64", "cycle-256"), []*contender{
		{name: "Plain", roams: true, service: &system.Highwater{Binary: b.Highwater, GoClient: true}, reference: true},
		{name: "TLS", roams: true, service: &system.Highwater{Binary: b.Highwater, GoClient: true, TLS: true}},
		{name: "API keys", roams: true, service: &system.Highwater{Binary: b.Highwater, GoClient: true, APIKeys: true}},
		{name: "Audit log", roams: true, service: &system.Highwater{Binary: b.Highwater, GoClient: true, Audit: true}},
		{name: "Five nodes", roams: true, service: &system.Highwater{Binary: b.Highwater, GoClient: true}, nodes: 5},
	}}, "plain")
}

func (b *benchmark) compare(ctx context.Context, title string, g grid, reference string) error {
	if err := b.interleave(ctx, g); err != nil {
		return err
	}
	g.print(title, reference)
	return g.failures()
}
