package main

import (
	"slices"

	"github.com/highwater/highwater/test/bench/load"
	"github.com/highwater/highwater/test/bench/system"
)

// row is a workload at one level of concurrency.
type row struct {
	id, label string
	work      load.Workload
	workers   int
	// sharing, if set, is the ID of the row that this one repeats with one client for all workers.
	sharing string
	// streaming, if set, is the ID of the row that this one repeats on open streams.
	streaming string
	// language, if set, selects the contender's worker program, which is measured instead of work.
	language string
	// placement is set in the rows that are measured with delays.
	placement system.Placement
}

var allRows = []row{
	{id: "cycle-1", label: "acquire + release, 1 client", work: load.Cycle, workers: 1},
	{id: "cycle-16", label: "acquire + release, 16 clients", work: load.Cycle, workers: 16},
	{id: "cycle-64", label: "acquire + release, 64 clients", work: load.Cycle, workers: 64},
	{id: "cycle-256", label: "acquire + release, 256 clients", work: load.Cycle, workers: 256},
	{id: "sequence-256", label: "sequence value, 256 clients", work: load.Sequence, workers: 256},
	{id: "handover-64", label: "contended handover, 64 waiters", work: load.Handover, workers: 64},
	{id: "renew-64", label: "renew, 64 clients", work: load.Renew, workers: 64},
	{id: "renew-stream-64", label: "renew, 64 clients, etcd on open streams", work: load.RenewOnStream, workers: 64,
		streaming: "renew-64"},
	{id: "shared-cycle-256", label: "acquire + release, 256 workers on one client", work: load.Cycle, workers: 256,
		sharing: "cycle-256"},
	{id: "shared-sequence-256", label: "sequence value, 256 workers on one client", work: load.Sequence, workers: 256,
		sharing: "sequence-256"},
}

func rowIDs(rows []row) (ids []string) {
	for _, r := range rows {
		ids = append(ids, r.id)
	}
	return ids
}

// selectRows returns those of the rows that --rows selects, by default all.
func (o *options) selectRows(rows []row) []row {
	if len(o.Rows) == 0 {
		return rows
	}
	return filterRows(rows, o.Rows)
}

// rowsOr returns the rows that --rows selects, or else those with the given IDs.
func (o *options) rowsOr(ids ...string) []row {
	if len(o.Rows) > 0 {
		ids = o.Rows
	}
	return filterRows(allRows, ids)
}

func filterRows(rows []row, ids []string) []row {
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !slices.Contains(ids, r.id) })
}
