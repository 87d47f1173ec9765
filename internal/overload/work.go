package overload

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// smallRequest is the largest body, in bytes, of a request that counts as small. Small requests have their own share of
// the memory for executing requests, so that large requests cannot delay them. It is large enough for the batches of
// renewals that the clients send.
const smallRequest = 64 << 10

// work is the budget for requests that have arrived and are being decoded or executed. No client can delay such
// requests, so they wait their turn and none is refused. The budget is split into three lanes: for small requests that
// only renew or release, for other small requests, and for large requests.
type work struct{ holders, small, large lane }

type lane struct {
	*semaphore.Weighted
	size int64
}

func newWork(memory int64) work {
	newLane := func(size int64) lane {
		size = min(max(size, 4<<20), 64<<20)
		return lane{semaphore.NewWeighted(size), size}
	}
	return work{holders: newLane(memory / 32), small: newLane(memory / 32), large: newLane(memory / 16)}
}

// Work is the share of the memory budget that one request holds while it is executed.
type Work struct {
	lane *semaphore.Weighted
	size int64
}

// StartWork reserves cost bytes of the memory budget for decoding and executing a request, and waits until they are
// free. length is the size of the request's body, and holder means that the request only renews or releases leases.
// These two arguments select the part of the budget to use. StartWork fails only if ctx ends. The caller must call
// [Work.Finish] before it writes the response, because the write can stall.
func (l *Limiter) StartWork(ctx context.Context, length int, holder bool, cost int64) (Work, error) {
	lane := l.work.small
	if length > smallRequest {
		lane = l.work.large
	} else if holder {
		lane = l.work.holders
	}
	cost = min(cost, lane.size)
	if err := lane.Acquire(ctx, cost); err != nil {
		return Work{}, err
	}
	return Work{lane.Weighted, cost}, nil
}

// Finish gives the request's memory back to the budget. It does nothing if w is zero or already finished.
func (w *Work) Finish() {
	if w.lane != nil {
		w.lane.Release(w.size)
		w.lane = nil
	}
}
