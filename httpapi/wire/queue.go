package wire

import "github.com/highwater/highwater/lease"

// Waiter is one request in a queue.
type Waiter struct {
	Holder   string `json:"holder"`
	Node     string `json:"node"`
	WaitedMS int64  `json:"waited_ms"`
	Session  string `json:"session,omitzero"`
	// Limit is set if the request waits for a slot of a pool.
	Limit int `json:"limit,omitzero"`
}

// Queue is the response to GET /v1/queues/{resource}. It lists the waiters in order of arrival.
type Queue struct {
	Waiters []Waiter `json:"waiters"`
}

// FromWaiters converts a queue to its response.
func FromWaiters(waiters []lease.Waiter) Queue {
	q := Queue{Waiters: make([]Waiter, len(waiters))}
	for i, w := range waiters {
		q.Waiters[i] = Waiter{w.Holder, w.Node, w.Waited.Milliseconds(), sessionText(w.Session), w.Limit}
	}
	return q
}

// ToWaiters reverses [FromWaiters].
func (q Queue) ToWaiters() (all []lease.Waiter) {
	for _, w := range q.Waiters {
		all = append(all, lease.Waiter{
			Holder: w.Holder, Node: w.Node, Waited: milliseconds(w.WaitedMS), Session: sessionID(w.Session),
			Limit: w.Limit,
		})
	}
	return all
}
