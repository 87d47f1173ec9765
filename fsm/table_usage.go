package fsm

import "strings"

// Usage measures how much of the state belongs to one API key. It is computed from the leases, sessions and other
// objects in the state, and is not stored in snapshots.
type Usage struct {
	Leases    int // resources held, or in a minimum hold
	Sessions  int
	Waiters   int
	Sequences int
	// Keys counts idempotency keys, except those of live leases and waiters, which have limits of their own.
	Keys      int
	Responses int   // bytes stored under idempotency keys
	Bytes     int64 // the estimated memory of everything that the API key owns
}

// Estimated heap bytes of each kind of object in the state, with its index entries but without its strings. The
// estimates decide which requests are refused for lack of memory. All nodes must decide alike, so changing an estimate
// needs a new feature level.
const (
	leaseBytes      = 88
	waiterBytes     = 400
	resourceBytes   = 32
	queueEntryBytes = 64 // a waiter's entry in the queue of one resource
	sessionBytes    = 288
	sequenceBytes   = 160
	tombstoneBytes  = 64
	keyBytes        = 56
	delayBytes      = 384 // a lock delay, including its resource's name
	minHoldBytes    = 192
	endedBytes      = 48
	eventBytes      = 16
)

// textBytes estimates the memory of a text of n bytes, including the allocator's rounding.
func textBytes(n int) int64 { return int64(n + n/8) }

// namesBytes estimates the memory of a list of names. Each name counts twice: in its record and in an index.
func namesBytes(names []string) (n int64) {
	for _, name := range names {
		n += resourceBytes + 2*textBytes(len(name))
	}
	return n
}

func (a *acquisition) bytes() int64 {
	return namesBytes(a.resources) + textBytes(len(a.holder)+len(a.metadata)+len(a.owner)+len(a.key))
}

func (e *endedLease) bytes() int64 {
	return endedBytes + namesBytes(e.resources) + textBytes(len(e.holder)+len(e.owner)+len(e.by)+len(e.note))
}

func (e *event) bytes() int64 {
	return eventBytes + textBytes(len(e.resource)+len(e.holder)+len(e.reason))
}

func (h *liveLease) usage() Usage {
	return Usage{Leases: len(h.resources), Bytes: leaseBytes + h.bytes()}
}

func (w *waiter) usage() Usage {
	u := Usage{Waiters: 1, Bytes: waiterBytes + int64(len(w.resources))*queueEntryBytes + w.bytes()}
	if w.limit != 0 {
		u.Bytes += queueEntryBytes + textBytes(len(w.resources[0]))
	}
	return u
}

// usage returns what a minimum hold adds to its owner's usage. Its resources count as leases only once the
// lease has ended, because until then the lease counts them.
func (m *minHold) usage(leaseIsLive bool) Usage {
	u := Usage{Bytes: minHoldBytes + namesBytes(m.resources) + textBytes(len(m.owner))}
	if !leaseIsLive {
		u.Leases = len(m.resources)
	}
	return u
}

func (sess *session) usage() Usage {
	return Usage{Sessions: 1, Bytes: sessionBytes + textBytes(len(sess.holder)+len(sess.owner))}
}

func sequenceUsage(name string) Usage {
	return Usage{Sequences: 1, Bytes: sequenceBytes + 2*textBytes(len(name))}
}

func (k *keyRecord) usage() Usage {
	u := Usage{Responses: len(k.result), Bytes: keyBytes + textBytes(len(k.owner)+2*len(k.text)+len(k.result))}
	if k.expires != 0 {
		u.Keys = 1
	}
	return u
}

func (u *Usage) add(sign int, v Usage) {
	u.Leases += sign * v.Leases
	u.Sessions += sign * v.Sessions
	u.Waiters += sign * v.Waiters
	u.Sequences += sign * v.Sequences
	u.Keys += sign * v.Keys
	u.Responses += sign * v.Responses
	u.Bytes += int64(sign) * v.Bytes
}

// ledger tracks usage by API key name. It does so at every feature level, to be complete when the level rises.
type ledger struct {
	total   Usage
	byOwner map[string]*Usage // an API key that owns nothing has no entry
}

func (l *ledger) of(owner string) Usage {
	if u := l.byOwner[owner]; u != nil {
		return *u
	}
	return Usage{}
}

func (l *ledger) charge(owner string, u Usage) { l.add(owner, +1, u) }
func (l *ledger) refund(owner string, u Usage) { l.add(owner, -1, u) }

func (l *ledger) add(owner string, sign int, u Usage) {
	own := l.byOwner[owner]
	if own == nil {
		own = new(Usage)
		l.byOwner[strings.Clone(owner)] = own
	}
	l.total.add(sign, u)
	own.add(sign, u)
	if *own == (Usage{}) {
		delete(l.byOwner, owner)
	}
}
