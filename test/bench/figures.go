package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/dustin/go-humanize"

	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
)

// absent stands for a figure that was not measured.
const absent = "–"

// measurement is the result of one run.
type measurement struct {
	load.Sample
	// The CPU times are in µs per operation. That of the clients is 0 if they are programs of their own.
	cpu, busiestCPU, clientCPU float64
	rss                        float64 // MiB, of the largest node
}

// newMeasurement divides what the nodes consumed between two readings by the number of operations.
func newMeasurement(sample load.Sample, operations float64, before, after system.Usage) measurement {
	m := measurement{Sample: sample, rss: after.RSS}
	for i := range min(len(before.CPU), len(after.CPU)) { // a failed reading is empty
		each := (after.CPU[i] - before.CPU[i]) * 1e6 / operations
		m.cpu, m.busiestCPU = m.cpu+each, max(m.busiestCPU, each)
	}
	return m
}

func rate(m measurement) float64       { return m.Rate }
func p50(m measurement) float64        { return m.P50.Seconds() * 1000 }
func p99(m measurement) float64        { return m.P99.Seconds() * 1000 }
func cpu(m measurement) float64        { return m.cpu }
func busiestCPU(m measurement) float64 { return m.busiestCPU }
func clientCPU(m measurement) float64  { return m.clientCPU }
func rss(m measurement) float64        { return m.rss }

// series holds the repeats of a run.
type series []measurement

func (s series) of(figure func(measurement) float64) (values []float64) {
	for _, m := range s {
		values = append(values, figure(m))
	}
	return values
}

// cell holds one contender's runs of one row.
type cell struct {
	runs map[system.Placement]series
	err  error
}

// fail keeps the first error. An unsupported operation only leaves the cell empty.
func (c *cell) fail(err error) {
	if c.err == nil && !errors.Is(err, errors.ErrUnsupported) {
		c.err = err
	}
}

// best returns the runs of the placement with the highest median rate.
func (c *cell) best() (best series) {
	for _, runs := range c.runs {
		if median(runs.of(rate)) > median(best.of(rate)) {
			best = runs
		}
	}
	return best
}

func (c *cell) format(figure func(series) string) string {
	switch {
	case c.err != nil:
		return "FAILED"
	case len(c.runs) == 0:
		return absent
	}
	return figure(c.best())
}

// median is 0 if there are no values.
func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func whole(value float64) string { return humanize.Comma(int64(math.Round(value))) }

// rounded has two significant digits, because runs vary by more than the third.
func rounded(value float64) string {
	value, _ = strconv.ParseFloat(strconv.FormatFloat(value, 'g', 2, 64), 64) // a formatted number always parses
	if value > 0 && value < 10 {
		return fmt.Sprintf("%#.2g", value)
	}
	return whole(value)
}

// pairwise divides each value by the reference of the same repeat, which was measured at nearly the same time.
func pairwise(values, references []float64) (ratios []float64) {
	for i := range min(len(values), len(references)) {
		ratios = append(ratios, values[i]/references[i])
	}
	return ratios
}

// withRange formats a ratio, and the least and the greatest of those of the single repeats.
func withRange(overall float64, each []float64) string {
	return fmt.Sprintf("%.2f (%.2f–%.2f)", overall, slices.Min(each), slices.Max(each))
}

func ratio(value, reference float64) string {
	if reference == 0 {
		return absent
	}
	return fmt.Sprintf("%.2f", value/reference)
}
