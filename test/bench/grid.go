package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/test/bench/table"
)

const rateTitle = "Operations/s"

// grid is the results of several contenders on the same rows.
type grid struct {
	rows       []row
	contenders []*contender
}

// print writes every table, starting with the rates under title. The reference is what ratios are relative to.
func (g grid) print(title, reference string) {
	fmt.Println(g.table(title, func(s series) string { return rounded(median(s.of(rate))) }))
	g.printDetails(reference)
	fmt.Println(g.table("CPU time in µs: busiest node (clients)", func(s series) string {
		text := rounded(median(s.of(busiestCPU)))
		if clients := median(s.of(clientCPU)); clients > 0 {
			text += " (" + rounded(clients) + ")"
		}
		return text
	}))
	for _, t := range []struct {
		title  string
		figure func(measurement) float64
	}{
		{"All nodes' CPU per operation, µs", cpu},
		{"Largest node's RSS, MiB", rss},
	} {
		fmt.Println(g.table(t.title, func(s series) string {
			if figure := median(s.of(t.figure)); figure > 0 {
				return whole(figure)
			}
			return absent
		}))
	}
	g.printDisturbances()
}

// printDetails writes the ratios, the spread of the rates, and the latencies.
func (g grid) printDetails(reference string) {
	if ratios := g.ratios(reference); len(ratios) > 1 && len(ratios[0]) > 1 {
		fmt.Println(ratios)
	}
	fmt.Println(g.table("Slowest / fastest run, operations/s", func(s series) string {
		return whole(slices.Min(s.of(rate))) + " / " + whole(slices.Max(s.of(rate)))
	}))
	fmt.Println(g.table("Latency in ms, median / 99th percentile", func(s series) string {
		return rounded(median(s.of(p50))) + " / " + rounded(median(s.of(p99)))
	}))
}

func (g grid) printDisturbances() {
	var elections, waiting []string
	for _, c := range g.contenders {
		elections = append(elections, fmt.Sprintf("%d (%s)", c.elections, c.name))
		if c.waited > 0 {
			waiting = append(waiting, fmt.Sprintf("%.1f%% (%s)", 100*c.waitingCPU/c.waited.Seconds(), c.name))
		}
	}
	fmt.Printf("Elections: %s.\n\n", strings.Join(elections, ", "))
	if len(waiting) > 0 {
		fmt.Printf("Share of a core that each cluster used during the others' runs: %s.\n\n", strings.Join(waiting, ", "))
	}
}

func (g grid) table(title string, figure func(series) string) (t table.Table) {
	t.Add(title, g.each(func(c *contender) string { return c.name })...)
	for _, r := range g.rows {
		t.Add(r.label, g.each(func(c *contender) string { return c.cell(r.id).format(figure) })...)
	}
	return t
}

func (g grid) each(format func(*contender) string) (cells []string) {
	for _, c := range g.contenders {
		cells = append(cells, format(c))
	}
	return cells
}

func (g grid) ratios(reference string) (t table.Table) {
	others := grid{g.rows, slices.DeleteFunc(slices.Clone(g.contenders), isReference)}
	t.Add("Ratio to "+reference+", median (range)", others.each(func(c *contender) string { return c.name })...)
	add := func(label, rowID string, referenceRates []float64) {
		figure := func(s series) string {
			each := pairwise(s.of(rate), referenceRates)
			return withRange(median(each), each)
		}
		if len(referenceRates) > 0 {
			t.Add(label, others.each(func(c *contender) string { return c.cell(rowID).format(figure) })...)
		}
	}
	for _, r := range g.rows {
		add(r.label, r.id, g.referenceRates(r.id))
		if r.sharing != "" {
			add(r.label+", against a client per worker", r.id, g.referenceRates(r.sharing))
		}
	}
	return t
}

func isReference(c *contender) bool { return c.reference }

// referenceRates returns the best reference's rate in each repeat, or nil if one failed: it might have been the best.
func (g grid) referenceRates(rowID string) (best []float64) {
	for _, c := range g.contenders {
		if !c.reference {
			continue
		}
		if c.cell(rowID).err != nil {
			return nil
		}
		if rates := c.cell(rowID).best().of(rate); median(rates) > median(best) {
			best = rates
		}
	}
	return best
}

func (g grid) failures() (all error) {
	for _, c := range g.contenders {
		for _, r := range g.rows {
			if err := c.cell(r.id).err; err != nil {
				all = errors.Join(all, fmt.Errorf("%s: %s: %w", c.name, r.id, err))
			}
		}
	}
	return all
}
