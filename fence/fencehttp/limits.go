package fencehttp

import (
	"net/http"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/overload"
)

// The names under which the proxy logs and counts the limits that it reaches. Packages gate and overload define further
// names.
const (
	adminBodySize    overload.Limit = "admin_body_size"
	bulkDeleteSize   overload.Limit = "bulk_delete_size"
	abandonedRequest overload.Limit = "abandoned_request"
	cutUpload        overload.Limit = "cut_upload"
)

func newLimiter(memory int64, logger hclog.Logger) *overload.Limiter {
	// A forwarded request needs a second descriptor, and buffers for both connections and for copying between them. So
	// it is allowed two descriptors, and four times the memory that a Highwater node allows for a connection.
	connections := overload.ConnectionLimit((memory+3)/4, 2)
	limits := overload.New(overload.Config{Connections: connections, Memory: memory, Logger: logger})
	limits.Declare(adminBodySize, bulkDeleteSize, abandonedRequest, cutUpload)
	return limits
}

// reserve counts a request against the proxy's limits on memory and on long-running requests, until release is called.
// Call it before the request waits for older tokens or for the service. buffer is the memory that the body needs, in
// bytes. The error is a too-busy *lease.Error.
func (p *Proxy) reserve(r *http.Request, buffer int64) (release func(), err error) {
	size := buffer + int64(len(r.RequestURI))
	for name, values := range r.Header {
		for _, value := range values {
			// overhead estimates the bytes that a header needs besides its text, for a map entry and a slice. It counts
			// twice, because the forwarded request has a copy of the header map.
			const overhead = 64
			size += int64(len(name) + len(value) + 2*overhead)
		}
	}
	var memory *overload.Reservation
	if size > overload.FreeBytes {
		if memory, err = p.limits.Reserve(r.Context(), size); err != nil {
			return nil, err
		}
	}
	if err := p.limits.Park(); err != nil {
		memory.Release()
		return nil, err
	}
	p.reserved.Add(1)
	return func() {
		p.reserved.Add(-1)
		p.limits.Unpark()
		memory.Release()
	}, nil
}

// isCrowded reports whether requests occupy half of the connections, so that stalled requests could soon keep others
// out.
func (p *Proxy) isCrowded() bool {
	return 2*p.reserved.Load() >= int64(p.limits.Usage().MaxConnections)
}
