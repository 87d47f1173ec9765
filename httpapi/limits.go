package httpapi

import (
	"bytes"
	"cmp"
	"io"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highwater/highwater/internal/limit"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/lease"
)

// The names under which this package reports its own limits in logs and metrics. internal/overload and internal/limit
// name further limits.
const (
	limitEventStreams overload.Limit = "event_streams"
	limitBodySize     overload.Limit = "body_size"
	limitOther        overload.Limit = "other"
)

// Estimates of the memory that a request uses, in bytes.
const (
	// costPerBatchByte is 4 because a batch's text is in memory as the body, the parsed request, the log entry and the
	// response.
	costPerBatchByte = 4
	costPerOperation = 1500
	// costPerListed is the memory for one element of a listing, with a long name and the largest metadata.
	costPerListed = 5 << 10
)

func newLimiter(c Config) *overload.Limiter {
	connections := overload.ConnectionLimit(c.MemoryLimit, 1)
	if c.MaxConnections > 0 {
		connections = min(connections, c.MaxConnections)
	}
	limits := overload.New(overload.Config{Connections: connections, Memory: c.MemoryLimit, Logger: c.Logger})
	limits.Declare(limitEventStreams, limitBodySize, limitOther)
	for _, l := range limit.All {
		limits.Declare(overload.Limit(l.Label))
	}
	return limits
}

// reportLimit counts and logs the limit that e names, if any.
func (a *api) reportLimit(e *lease.Error) {
	switch {
	case e.Code == lease.CodeTooLarge:
		a.limits.Reached(limitBodySize, e.Detail)
	case e.Code == lease.CodeTooBusy:
		a.limits.Reached(cmp.Or(overload.Limit(e.Limit), limitOther), e.Detail)
	}
}

// reserve reserves memory for a large body or listing, until the response is ready.
func (q *request) reserve(n int64) (err error) {
	if n > overload.FreeBytes {
		q.reservation, err = q.api.limits.Reserve(q.Context(), n)
	}
	return err
}

// startBatch reserves the memory to decode and execute the batch in q.body, and waits if that much is not free.
func (q *request) startBatch() (err error) {
	operations := min(bytes.Count(q.body.b, []byte{'{'}), lease.MaxOperations)
	cost := len(q.body.b)*costPerBatchByte + operations*costPerOperation
	q.work, err = q.api.limits.StartWork(q.Context(), len(q.body.b), onlyHolderOperations(q.body.b), int64(cost))
	return err
}

// onlyHolderOperations reports whether a batch has only renewals and releases. It scans the raw JSON, because it runs
// before memory for decoding has been reserved. JSON escapes in an op field can make it wrong, which affects only the
// batch's priority while it waits for memory.
func onlyHolderOperations(body []byte) bool {
	const space = " \t\r\n"
	for seen := false; ; {
		_, rest, found := bytes.Cut(body, []byte(`"op"`))
		if !found {
			return seen
		}
		if body, found = bytes.CutPrefix(bytes.TrimLeft(rest, space), []byte(":")); !found {
			continue // this "op" is a value, not a field's name
		}
		body, seen = bytes.TrimLeft(body, space), true
		if !bytes.HasPrefix(body, []byte(`"renew"`)) && !bytes.HasPrefix(body, []byte(`"release"`)) {
			return false
		}
	}
}

// releaseMemory frees the request's body and its reserved memory. It must precede writing the response, so that a slow
// reader holds only the response's bytes.
func (q *request) releaseMemory() {
	q.freeBody()
	q.work.Finish()
	q.reservation.Release()
	q.reservation = nil
}

// refuseUpload responds to a request whose body is still arriving, and then discards the rest. Closing the connection
// at once would give most clients a write error instead of the response.
func (q *request) refuseUpload(err error) {
	control := http.NewResponseController(q.w)
	q.w.Header().Set("Connection", "close")
	duplex := control.EnableFullDuplex()
	q.api.fail(q.w, q.Request, err)
	if duplex == nil && control.Flush() == nil {
		// Discard the rest of the body. An error does not matter, because the connection is closed afterwards.
		_, _ = io.CopyN(io.Discard, q.Body, MaxBody+1)
	}
}

// limitCollector exports the limiter's counts and usage.
type limitCollector struct{ limits *overload.Limiter }

var limitReachedDesc = prometheus.NewDesc("highwater_limit_reached_total",
	"Times that a limit refused a request or closed a connection on this node.", []string{"limit"}, nil)

func (c limitCollector) Describe(descs chan<- *prometheus.Desc) {
	prometheus.DescribeByCollect(c, descs)
}

func (c limitCollector) Collect(out chan<- prometheus.Metric) {
	for limit, n := range c.limits.Counts() {
		out <- prometheus.MustNewConstMetric(limitReachedDesc, prometheus.CounterValue, float64(n), string(limit))
	}
	gauge := func(name, help string, value int64) {
		desc := prometheus.NewDesc(name, help, nil, nil)
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(value))
	}
	usage := c.limits.Usage()
	gauge("highwater_http_connections", "Open client connections.", int64(usage.Connections))
	gauge("highwater_http_connections_limit", "Limit of client connections.", int64(usage.MaxConnections))
	gauge("highwater_http_buffered_bytes", "Memory reserved for large requests and responses.", usage.BufferedBytes)
	gauge("highwater_http_buffered_limit_bytes", "Limit of highwater_http_buffered_bytes.", usage.MaxBufferedBytes)
}
