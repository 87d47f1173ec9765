package fsm

import (
	"cmp"
	"math"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// Acquire grants free resources, all or none, or joins their queues. There are two kinds of retry:
//
//   - The receiving node sends the command again with the same Request ID. It finds the lease or queue position of the
//     first attempt.
//   - The client retries with the same idempotency Key, and gets a new Request ID. It takes over that lease or
//     position.
type Acquire struct {
	Resources []string // 1 to lease.MaxResources, in request order
	Holder    string
	TTL       int64 // 0 if Session is set
	Metadata  []byte
	Session   lease.SessionID
	Wait      int64
	LockDelay int64
	Request   lease.RequestID // not zero if there is a Wait
	Node      string          // the ID of the node that holds the client's connection
	Key       lease.Key
	Caller    lease.Caller
	// Limit, if not zero, makes the only resource the name of a pool with that many slots.
	Limit   int32
	MinHold int32
}

var opAcquire = define(2, 1, anyNode, issues, repeatable, func(r reader) (Command, error) {
	return r.command(r.acquire(0, 0))
})

// opAcquireWithOptions is an Acquire with a Limit or a MinHold, which precede the other fields.
var opAcquireWithOptions = define(19, levelPools, anyNode, issues, repeatable, func(r reader) (Command, error) {
	c := r.acquire(int32(r.between(math.MinInt32, math.MaxInt32)), int32(r.between(math.MinInt32, math.MaxInt32)))
	r.check(c.hasOptions(), "empty acquire options")
	return r.command(c)
})

func (r *reader) acquire(limit, minHold int32) Acquire {
	return Acquire{
		TTL: r.varint(), Wait: r.varint(), LockDelay: r.varint(), Request: r.requestID(),
		Session: r.optionalSessionID(), Metadata: r.bytes(lease.MaxMetadata), Resources: r.resources(),
		Holder: r.string(lease.MaxHolder), Node: r.string(maxNode), Key: r.key(), Caller: r.caller(),
		Limit: limit, MinHold: minHold,
	}
}

func (c *Acquire) hasOptions() bool { return c.Limit != 0 || c.MinHold != 0 }

func (c Acquire) traits() Traits {
	if c.hasOptions() {
		return opAcquireWithOptions.keyed(c.Key, c.Caller)
	}
	return opAcquire.keyed(c.Key, c.Caller)
}

func (c Acquire) encode(w writer, level int) writer {
	if c.hasOptions() {
		w = w.int(int64(c.Limit)).int(int64(c.MinHold))
	}
	return w.int(c.TTL).int(c.Wait).int(c.LockDelay).raw(c.Request[:]).optionalSessionID(c.Session).
		// The metadata must precede the strings. The decoder copies the input from the first string on, and all strings
		// share that copy. Metadata within it would stay in memory as long as any of the strings.
		bytes(c.Metadata, lease.MaxMetadata).
		resources(c.Resources).string(c.Holder, lease.MaxHolder).string(c.Node, maxNode).
		key(c.Key).caller(c.Caller, level)
}

func (c Acquire) apply(s *State) Result {
	if err := s.checkGranting(); err != nil {
		return Result{Err: err}
	}
	// A node's retry is recognized by its request ID, never by the holder's name.
	if c.Request != (lease.RequestID{}) {
		if at, ok := s.requests.Get(string(c.Request[:])); ok {
			return s.resultOf(at)
		}
	}
	resources, available := s.chooseResources(c.Resources, int(c.Limit))
	if !available && c.Limit == 0 && c.Request != (lease.RequestID{}) {
		token, _ := s.leases.tokenOf(c.Resources[0])
		h, ok := s.leases.get(token)
		if ok && h.request == c.Request && h.key == c.Key.Text && h.owner == c.Caller.Name {
			return s.grantResult(&h, false)
		}
	}
	if c.Session != (lease.SessionID{}) {
		if _, err := s.sessionFor(c.Session, c.Caller); err != nil {
			return Result{Err: err}
		}
	}
	requested := acquisition{
		resources: resources,
		holder:    c.Holder,
		metadata:  string(c.Metadata),
		node:      c.Node,
		owner:     c.Caller.Name,
		key:       c.Key.Text,
		request:   c.Request,
		session:   c.Session,
		ttl:       c.TTL,
		lockDelay: c.LockDelay,
	}
	if !available {
		if c.Wait > 0 {
			w := &waiter{acquisition: requested, limit: c.Limit, minHold: c.MinHold}
			return s.enqueue(w, c.Wait, c.Caller.Quota)
		}
		return Result{Err: s.blockedError(c.Resources, int(c.Limit))}
	}
	if err := cmp.Or(s.checkLeaseQuota(&requested, c.Caller.Quota.Leases), s.checkMemory(requested.owner)); err != nil {
		return Result{Err: err}
	}
	// Index a lease from a pool by request ID if it has no idempotency key. If the receiving node sends the command
	// again, it names only the pool, not the slot, so nothing else could find the first attempt's lease.
	h := liveLease{acquisition: requested, indexedByRequest: c.Limit != 0 && c.Key.Text == "" && c.Request != (lease.RequestID{})}
	if err := s.grant(&h, c.MinHold); err != nil {
		return Result{Err: err}
	}
	return s.grantResult(&h, false)
}

// chooseResources returns the resources to grant now: those requested, or a slot if there is a limit. If they are not
// available, it returns those requested.
func (s *State) chooseResources(requested []string, limit int) (_ []string, available bool) {
	if limit == 0 {
		return requested, s.available(requested)
	}
	if name, ok := s.availableSlot(requested[0], limit); ok {
		return []string{name}, true
	}
	return requested, false
}

func (c Acquire) resume(s *State, at requestRef) Result {
	if at.arrival != 0 {
		w, _ := s.waiters.Get(at.arrival)
		return c.takeOver(s, w)
	}
	h, ok := s.leases.get(at.token)
	if !ok {
		return s.replayGrant(at.token, c.Resources[0])
	}
	if h.request != c.Request {
		s.reassign(&h, c.Request, c.Node)
	}
	// Mark the result as replayed, even if the lease already had this request ID. An equal ID shows only that the
	// receiving node has sent this command twice, not that the command created the lease. The command may be a client's
	// retry, which took over an existing lease when the node first sent it.
	return s.grantResult(&h, true)
}

// takeOver gives a waiter's queue position to a retry with the same idempotency key. The earlier attempt's wait ends
// with lease.ReasonWaitAgain.
func (c *Acquire) takeOver(s *State, w *waiter) Result {
	if c.Request == w.request { // the same request ID: the node has sent the command twice, so change nothing
		return s.resultOf(requestRef{arrival: w.arrival})
	}
	again := s.stillQueuedError(w)
	again.Detail = "a retry with the same idempotency key took over the queue position"
	s.settle(w, Result{Err: again})

	s.removeWaiter(w)
	next := *w
	next.request, next.node, next.deadline = c.Request, c.Node, s.now+c.Wait
	s.addWaiter(&next)
	if c.Wait == 0 {
		return s.expireWait(&next) // a retry without a wait leaves the queue, and gets the result at once
	}
	return s.resultOf(requestRef{arrival: next.arrival})
}

// resultOf returns the result for a request that has a waiter or a lease already.
func (s *State) resultOf(at requestRef) Result {
	if at.arrival != 0 {
		w, _ := s.waiters.Get(at.arrival)
		return Result{Queued: true, Position: s.positionOf(w)}
	}
	h, _ := s.leases.get(at.token)
	return s.grantResult(&h, false)
}

func (c Acquire) inBatch() (role batchRole, name string) {
	if len(c.Resources) > 0 {
		name = c.Resources[0]
	}
	return acquires, name
}

func (c Acquire) applyInBatch(s *State, caller lease.Caller) Result {
	c.Caller, c.Key = caller, lease.Key{}
	if c.Wait != 0 {
		return Result{Err: lease.BadRequest("wait_ms", storedtext.WaitInBatch)}
	}
	if err := c.check(s); err != nil {
		return Result{Err: err}
	}
	return c.apply(s)
}

// check validates the command, although the receiving node has done so, because every replica must agree on what is
// stored.
func (c Acquire) check(s *State) *lease.Error {
	if len(c.Resources) == 0 {
		return lease.BadRequest("resources", storedtext.ResourceCount, lease.MaxResources)
	}
	err := lease.AcquireRequest{
		Resource: c.Resources[0], With: c.Resources[1:], Holder: c.Holder, TTL: millis(c.TTL), Metadata: c.Metadata,
		Session: c.Session, Wait: millis(c.Wait), LockDelay: millis(c.LockDelay), Key: c.Key,
		Limit: int(c.Limit), MinHold: millis(int64(c.MinHold)),
	}.Check()
	switch {
	case err != nil:
		return refusal(err)
	case c.Request == (lease.RequestID{}) && (c.Wait > 0 || c.Key.Text != ""):
		return lease.BadRequest("request", storedtext.RequestIDMissing)
	case s.requestIDTaken(&c):
		return lease.BadRequest("request", storedtext.RequestIDTaken)
	}
	return nil
}

// requestIDTaken reports whether the request ID belongs to a request with another idempotency key or owner.
func (s *State) requestIDTaken(c *Acquire) bool {
	at, ok := s.requests.Get(string(c.Request[:]))
	if !ok {
		return false
	}
	var of acquisition
	if at.arrival != 0 {
		w, _ := s.waiters.Get(at.arrival)
		of = w.acquisition
	} else {
		h, _ := s.leases.get(at.token)
		of = h.acquisition
	}
	return of.key != c.Key.Text || of.owner != c.Caller.Name
}

// Abandon reports that a request's client has gone. Its waiter leaves the queue, or its lease ends if the lease is
// indexed by request ID (liveLease.indexedByRequest). It does nothing if there is neither, or if a retry has taken them
// over.
type Abandon struct{ Request lease.RequestID }

var opAbandon = define(12, 1, anyNode, addsNothing, repeatable, func(r reader) (Command, error) {
	return r.command(Abandon{Request: r.requestID()})
})

func (Abandon) traits() Traits { return opAbandon.unkeyed() }

func (c Abandon) encode(w writer, _ int) writer { return w.raw(c.Request[:]) }

func (c Abandon) apply(s *State) Result {
	at, ok := s.requests.Get(string(c.Request[:]))
	switch {
	case !ok:
	case at.arrival != 0:
		w, _ := s.waiters.Get(at.arrival)
		s.dequeue(w, lease.ReasonAbandoned)
		s.forgetKey(&w.acquisition) // so that a late retry joins the queue again
		s.settle(w, Result{Err: s.waitEndedError(w)})
	default:
		h, _ := s.leases.get(at.token)
		s.endLease(&h, lease.ReasonAbandoned, "", "")
	}
	return Result{}
}
