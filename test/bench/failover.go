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

const failoverTitle = "Failover, ms"

const failoverMethod = `## Failover

Time from kill -9 of the leader, or SIGSTOP ("frozen"), until the first grant that was requested after its process had
exited or stopped. At each size, %d of Highwater's leaders are killed and %d frozen, and %d and %d of a peer's, in %d
interleaved turns on new clusters.

- 16 workers acquire and release. Each has its own Go client of the system, which is given every node's address.
- A worker abandons an operation after 100 to 200 ms, and starts another 1 ms after a failure.
- ZooKeeper's client cannot abandon an operation, and pauses for 20 ms, not its default 1 s, after trying every node.
  It leaves a node that ignores a new connection for 500 ms.

`

// outages holds each contender's gaps in grants, in milliseconds, for each of its turns.
type outages map[*contender][][]float64

// fault is a way to lose a leader.
type fault struct {
	label  string // follows the size in a row's label
	inject func(*system.Node)
	count  int // per repeat
}

// forPeer returns how many leaders a peer loses for a number of Highwater's. Each takes seconds.
func forPeer(count int) int { return (count + 2) / 3 }

func (b *benchmark) failover(ctx context.Context) error {
	fmt.Printf(failoverMethod, b.Kills*b.Repeats, b.Freezes*b.Repeats,
		forPeer(b.Kills)*b.Repeats, forPeer(b.Freezes)*b.Repeats, b.Repeats)
	contenders, reference := b.failoverContenders()
	t := table.Table{{failoverTitle}}
	for _, c := range contenders {
		t[0] = append(t[0], c.name)
	}
	t[0] = append(t[0], "Times shorter than "+reference+" (range)")
	for _, size := range b.Nodes {
		for _, f := range []fault{{"", (*system.Node).Kill, b.Kills}, {", frozen", (*system.Node).Freeze, b.Freezes}} {
			if f.count == 0 {
				continue
			}
			label := fmt.Sprint(size, " nodes", f.label)
			gaps := outages{}
			for repeat := range b.Repeats {
				for _, c := range inTurn(contenders, repeat) {
					turn, err := b.measureOutages(ctx, c.service, size, f)
					log.Printf("%s, %s: failover in %.0f ms", c.name, label, turn)
					if err != nil {
						return fmt.Errorf("%s: %w", c.name, err)
					}
					gaps[c] = append(gaps[c], turn)
				}
			}
			t.Add(label+", median", gaps.row(contenders, median)...)
			t.Add(label+", worst", gaps.row(contenders, slices.Max)...)
		}
	}
	fmt.Println(t)
	return nil
}

// failoverContenders gives each Highwater the Go client, because the minimal client cannot fail over.
func (b *benchmark) failoverContenders() (contenders []*contender, reference string) {
	systems := b.systems()
	systems["go-client"] = contender{name: "Highwater", service: &system.Highwater{Binary: b.Highwater, GoClient: true}}
	systems["highwater"], systems["go-pinned"] = systems["go-client"], systems["go-client"]
	delete(systems, "go-balanced")
	systems["baseline"] = contender{name: "Baseline", service: &system.Highwater{Binary: b.Baseline, GoClient: true}}
	return b.choose(systems)
}

// row returns each contender's figure, followed by the best reference's divided by Highwater's, and that ratio's range
// over the turns.
func (o outages) row(contenders []*contender, figure func([]float64) float64) (cells []string) {
	overall := func(c *contender) float64 { return figure(slices.Concat(o[c]...)) }
	byTurn := func(c *contender) (figures []float64) {
		for _, turn := range o[c] {
			figures = append(figures, figure(turn))
		}
		return figures
	}
	var ours, best *contender
	for _, c := range contenders {
		cells = append(cells, rounded(overall(c)))
		if c.reference && (best == nil || overall(c) < overall(best)) {
			best = c
		} else if c.name == "Highwater" {
			ours = c
		}
	}
	if ours == nil || best == nil {
		return append(cells, absent)
	}
	return append(cells, withRange(overall(best)/overall(ours), pairwise(byTurn(best), byTurn(ours))))
}

// measureOutages returns the outages of a new cluster, in milliseconds.
func (b *benchmark) measureOutages(ctx context.Context, service system.Service, size int, f fault) ([]float64, error) {
	cluster, err := system.Start(ctx, service, size, b.work)
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	if _, ours := service.(*system.Highwater); !ours {
		f.count = forPeer(f.count)
	}
	gaps, _, err := loseLeaders(ctx, cluster, f.inject, f.count)
	return gaps, err
}

// loseLeaders returns the outages in milliseconds, and the last leader, which is left dead. Every fault finds all
// nodes ready.
func loseLeaders(ctx context.Context, cluster *system.Cluster, inject func(*system.Node), count int,
) (gaps []float64, last *system.Node, err error) {
	for {
		lost, gap, err := loseLeader(ctx, cluster, inject)
		if err != nil {
			return gaps, nil, err
		}
		if gaps = append(gaps, gap.Seconds()*1000); len(gaps) == count {
			return gaps, lost, nil
		}
		if err := cluster.Restart(ctx, lost); err != nil {
			return gaps, nil, err
		}
	}
}

// loseLeader applies a fault to the leader under load, and returns it, dead, and the length of the outage.
func loseLeader(ctx context.Context, cluster *system.Cluster, inject func(*system.Node),
) (*system.Node, time.Duration, error) {
	clients, err := cluster.Dial(ctx, system.Roaming, 16)
	if err != nil {
		return nil, 0, err
	}
	nodes, err := cluster.Nodes(ctx)
	if err != nil {
		load.Close(clients)
		return nil, 0, err
	}
	gap, err := load.Outage(ctx, clients, 500*time.Millisecond, load.Fault{
		Inject:    func() { inject(nodes[0]) },
		Clear:     nodes[0].Kill,
		Allowance: 6 * cluster.RoundTrip(), // for a write that is forwarded on a new TLS connection
	})
	return nodes[0], gap, err
}
