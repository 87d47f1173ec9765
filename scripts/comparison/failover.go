package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/highwater/highwater/scripts/comparison/load"
	"github.com/highwater/highwater/scripts/comparison/system"
	"github.com/highwater/highwater/scripts/comparison/table"
)

const failoverTitle = "Failover, ms"

const failoverMethod = `## Failover

Time from kill -9 of the leader until the first grant that was requested after its process had exited.
At each size, Highwater loses %d leaders and a peer %d, in %d interleaved turns on new clusters.

- 16 workers acquire and release. Each has its own Go client of the system, which is given every node's address.
- A worker abandons an operation after 100 to 200 ms, and starts another 1 ms after a failure.
- ZooKeeper's client cannot abandon an operation, and pauses for 20 ms, not its default 1 s, after trying every node.

`

// outages holds each contender's gaps in grants, in milliseconds.
type outages map[*contender][]float64

func (b *benchmark) failover(ctx context.Context) error {
	peerKills := (b.Kills + 2) / 3 // each takes seconds
	fmt.Printf(failoverMethod, b.Kills*b.Repeats, peerKills*b.Repeats, b.Repeats)
	contenders, reference := b.failoverContenders()
	t := table.Table{{failoverTitle}}
	for _, c := range contenders {
		t[0] = append(t[0], c.name)
	}
	t[0] = append(t[0], "Times shorter than "+reference)
	for _, size := range b.Nodes {
		gaps := outages{}
		err := b.rotate(contenders, func(c *contender) error {
			kills := b.Kills
			if _, ours := c.service.(*system.Highwater); !ours {
				kills = peerKills
			}
			more, err := b.killLeaders(ctx, c.service, size, kills)
			log.Printf("%s, %d nodes: failover in %.0f ms", c.name, size, more)
			gaps[c] = append(gaps[c], more...)
			return err
		})
		if err != nil {
			return err
		}
		t.Add(fmt.Sprint(size, " nodes, median"), gaps.row(contenders, median)...)
		t.Add(fmt.Sprint(size, " nodes, worst"), gaps.row(contenders, slices.Max)...)
	}
	fmt.Println(t)
	return nil
}

// failoverContenders gives each Highwater the Go client, because the minimal client cannot fail over.
func (b *benchmark) failoverContenders() (contenders []*contender, reference string) {
	systems := b.systems()
	systems["go-client"] = contender{name: "Highwater", service: &system.Highwater{Binary: b.Highwater, GoClient: true}}
	systems["highwater"], systems["go-pinned"] = systems["go-client"], systems["go-client"]
	systems["baseline"] = contender{name: "Baseline", service: &system.Highwater{Binary: b.Baseline, GoClient: true}}
	return b.choose(systems)
}

// row returns each contender's figure, followed by the best reference's divided by Highwater's.
func (o outages) row(contenders []*contender, figure func([]float64) float64) (cells []string) {
	var ours float64
	var references []float64
	for _, c := range contenders {
		value := figure(o[c])
		cells = append(cells, whole(value))
		if c.reference {
			references = append(references, value)
		} else if c.name == "Highwater" {
			ours = value
		}
	}
	if len(references) == 0 {
		return append(cells, absent)
	}
	return append(cells, ratio(slices.Min(references), ours))
}

// killLeaders returns the outages of a new cluster, in milliseconds. Every kill finds all nodes ready.
func (b *benchmark) killLeaders(ctx context.Context, service system.Service, size, kills int) ([]float64, error) {
	cluster, err := system.Start(ctx, service, size, b.work)
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	var gaps []float64
	for {
		killed, gap, err := killLeader(ctx, cluster)
		if err != nil {
			return gaps, err
		}
		if gaps = append(gaps, gap.Seconds()*1000); len(gaps) == kills {
			return gaps, nil
		}
		if err := cluster.Restart(ctx, killed); err != nil {
			return gaps, err
		}
	}
}

// killLeader kills the leader under load, and returns it and the length of the outage.
func killLeader(ctx context.Context, cluster *system.Cluster) (*system.Node, time.Duration, error) {
	clients, err := cluster.Dial(ctx, system.Roaming, 16)
	if err != nil {
		return nil, 0, err
	}
	nodes, err := cluster.Nodes(ctx)
	if err != nil {
		load.Close(clients)
		return nil, 0, err
	}
	gap, err := load.Outage(ctx, clients, 500*time.Millisecond, nodes[0].Kill)
	return nodes[0], gap, err
}
