package fencehttp

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence/fencehttp/internal/confirm"
	"github.com/highwater/highwater/lease"
)

// result is how a seal, or a request for the service, ended.
type result int

const (
	resultRejected result = iota
	resultForwarded
	resultSealed
	resultChallenged
	resultDraining
	resultUnconfirmed
	resultTooBusy
	resultBackendFailed
	resultInternal
	resultAbandoned
)

var resultLabels = [...]string{
	resultRejected: "rejected", resultForwarded: "forwarded", resultSealed: "sealed", resultChallenged: "challenged",
	resultDraining: "draining", resultUnconfirmed: "unconfirmed", resultTooBusy: "too_busy",
	resultBackendFailed: "backend_failed", resultInternal: "internal", resultAbandoned: "abandoned",
}

// errorResults has the errors that are not the client's fault. All others are resultRejected.
var errorResults = map[lease.Code]result{
	lease.CodeDraining: resultDraining, lease.CodeNoLeader: resultUnconfirmed, lease.CodeTooBusy: resultTooBusy,
	lease.CodeInternal: resultInternal,
}

func (p *Proxy) count(r *http.Request, how result) {
	if !isAdmin(r) || r.URL.EscapedPath() == sealPath {
		p.results[how].Add(1)
	}
}

// serveMetrics writes Prometheus's text format itself, so that importers do not depend on its library. Every label is
// one of our constants, and needs no escaping.
func (p *Proxy) serveMetrics(http.ResponseWriter, *http.Request) (any, error) {
	var out strings.Builder
	ready := 1
	if p.store.CheckWritable() != nil {
		ready = 0
	}
	results := map[string]uint64{}
	for how, label := range resultLabels {
		results[label] = p.results[how].Load()
	}
	var reads confirm.Stats
	if p.leases != nil {
		reads = p.leases.Stats()
	}
	inFlight, quarantined := p.gates.Activity()
	usage := p.limits.Usage()

	writeMetric(&out, "ready", "Whether marks can be saved.", ready)
	writeCounters(&out, "requests_total", "Seals and requests for the service.", "result", results)
	writeCounters(&out, "read_responses_total", "The service's responses to reads.", "class", p.reads.byClass())
	writeCounters(&out, "write_responses_total", "The service's responses to writes.", "class", p.writes.byClass())
	writeMetric(&out, "overdue_requests", "Requests that have waited a quarantine for the service.", p.overdue.Load())
	writeMetric(&out, "requests_in_flight", "Guarded requests that the service has not finished.", inFlight)
	writeMetric(&out, "quarantined_resources", "Resources in quarantine.", len(quarantined))
	writeMetric(&out, "confirmations_total", "Reads of a lease from the cluster.", reads.Reads)
	writeMetric(&out, "confirmation_failures_total", "Reads of a lease that failed.", reads.Failures)
	writeCounters(&out, "limit_reached_total", "How often each limit was reached.", "limit", p.limits.Counts())
	writeMetric(&out, "connections", "Open connections of clients.", usage.Connections)
	writeMetric(&out, "max_connections", "The limit of connections.", usage.MaxConnections)
	if p.expiry != nil {
		writeMetric(&out, "certificate_expiry_timestamp_seconds", "When the certificate expires.", p.expiry().Unix())
	}
	return textResponse{http.StatusOK, "text/plain; version=0.0.4; charset=utf-8", out.String()}, nil
}

// describe writes a metric's HELP and TYPE lines, and returns its name with the prefix highwater_proxy_.
func describe(w io.Writer, name, help string) string {
	name, kind := "highwater_proxy_"+name, "gauge"
	if strings.HasSuffix(name, "_total") {
		kind = "counter"
	}
	fmt.Fprintf(w, "# HELP %s %s\n# TYPE %[1]s %[3]s\n", name, help, kind)
	return name
}

func writeMetric(w io.Writer, name, help string, value any) {
	name = describe(w, name, help)
	fmt.Fprintln(w, name, value)
}

func writeCounters[K ~string](w io.Writer, name, help, label string, values map[K]uint64) {
	name = describe(w, name, help)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprintf(w, "%s{%s=%q} %d\n", name, label, key, values[key])
	}
}
