package load

import (
	"math"
	"sync/atomic"
	"time"
)

// resolution makes each bucket 1% wider than the previous one.
const resolution = 100

// histogram counts durations in constant memory, so that it does not distort the client's RSS.
type histogram [28 * resolution]atomic.Int64

func (h *histogram) add(d time.Duration) {
	h[min(int(math.Log1p(float64(d))*resolution), len(h)-1)].Add(1)
}

func (h *histogram) count() (n int64) {
	for i := range h {
		n += h[i].Load()
	}
	return n
}

func (h *histogram) sample(seconds float64) Sample {
	n := h.count()
	return Sample{n, float64(n) / seconds, h.quantile(0.5), h.quantile(0.99)}
}

func (h *histogram) quantile(q float64) time.Duration {
	rank, bucket := int64(math.Ceil(q*float64(h.count()))), 0
	for seen := h[0].Load(); seen < rank; seen += h[bucket].Load() {
		bucket++
	}
	return time.Duration(math.Expm1((float64(bucket) + 0.5) / resolution))
}
