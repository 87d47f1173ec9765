package system

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/test/bench/load"
)

// Worker is the command of a program that holds and releases leases with a client in another language.
//
// It gets four more arguments: a node's address, the number of concurrent tasks, and the seconds of warm-up and of
// measurement. It prints a JSON array with a [phase] for each of the two. It exits with an error if an operation fails
// or a token does not increase.
type Worker []string

type phase struct {
	Seconds   float64
	Latencies []float64 // of each cycle, in seconds
}

// RunWorker runs w against the leader. It returns the measurement, and the number of cycles including the warm-up.
func (c *Cluster) RunWorker(ctx context.Context, w Worker, tasks int, warmUp, d time.Duration,
) (sample load.Sample, cycles int64, err error) {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return sample, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, warmUp+d+time.Minute)
	defer cancel()
	args := []string{nodes[0].addr, fmt.Sprint(tasks), fmt.Sprint(warmUp.Seconds()), fmt.Sprint(d.Seconds())}
	report, err := Output(ctx, c.dir, slices.Concat(w, args)...)
	if err != nil {
		return sample, 0, err
	}
	var phases [2]phase
	if err := json.Unmarshal([]byte(report), &phases); err != nil {
		return sample, 0, fmt.Errorf("the worker's report: %w", err)
	}
	sample = load.Summarize(phases[1].Latencies, phases[1].Seconds)
	if sample.Operations == 0 {
		return sample, 0, fmt.Errorf("the worker measured nothing: %.200s", report)
	}
	return sample, int64(len(phases[0].Latencies)) + sample.Operations, nil
}
