package system

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/test/bench/load"
)

// Endpoints returns the nodes' URLs.
func (h *Highwater) Endpoints(nodes []*Node) (urls []string) {
	for _, n := range nodes {
		urls = append(urls, h.url(n.addr))
	}
	return urls
}

// Sum adds up, over all nodes, the series of a metric that contain label.
func (h *Highwater) Sum(ctx context.Context, c *Cluster, name, label string) (sum float64, _ error) {
	for _, n := range c.nodes {
		metrics, err := h.request(ctx, n, "GET", "/metrics", "")
		if err != nil {
			return 0, err
		}
		for line := range strings.Lines(metrics) {
			series, text, _ := strings.Cut(strings.TrimSpace(line), " ")
			if metric, labels, _ := strings.Cut(series, "{"); metric == name && strings.Contains(labels, label) {
				value, err := strconv.ParseFloat(text, 64)
				if err != nil {
					return 0, err
				}
				sum += value
			}
		}
	}
	return sum, nil
}

// Flood has callers, spread over the nodes, repeat a batch of 500 sequence values. It is just under 16 KiB.
func (h *Highwater) Flood(c *Cluster, callers int) load.Task {
	const next = `{"op":"next","sequence":"f"}`
	batch := `{"operations":[` + strings.Repeat(next+",", 499) + next + `]}`
	return func(ctx context.Context, report func(load.Result)) error {
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				for load.Sleep(ctx, 10*time.Millisecond) {
					if _, err := h.request(ctx, c.nodes[i%len(c.nodes)], "POST", "/v1/batch", batch); err == nil {
						report(load.OK)
					}
				}
			})
		}
		all.Wait()
		return nil
	}
}

// Probe keeps one write in flight, without retries, and records how long the slowest took.
func (h *Highwater) Probe(c *Cluster, slowest *time.Duration) load.Task {
	return func(ctx context.Context, report func(load.Result)) error {
		for ctx.Err() == nil {
			began := time.Now()
			if _, err := h.request(ctx, c.nodes[0], "POST", "/v1/sequences/probe", ""); err == nil {
				report(load.OK)
			}
			*slowest = max(*slowest, time.Since(began))
			load.Sleep(ctx, time.Until(began.Add(50*time.Millisecond)))
		}
		return nil
	}
}
