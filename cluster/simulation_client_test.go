package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/lease"
)

// searchClient makes one request at a time, each through any node, and records it.
type searchClient struct {
	search   *search
	name     string
	dice     dice
	sent     int
	think    time.Duration // between its requests, on average
	via      *process      // is preferred, if set
	register *register
}

func sinceEpoch() int64 { return int64(time.Since(simEpoch)) }

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// reach returns a process that can take a request, or nil. Its node may be cut off from the others.
func (s *search) reach(r dice) *process {
	for _, i := range r.Perm(len(s.slots)) {
		if p := s.process(s.slots[i].name); p != nil && p.responsive() {
			return p
		}
	}
	return nil
}

// unique returns a name that no other request has.
func (c *searchClient) unique() string {
	c.sent++
	return fmt.Sprint(c.name, ".", c.sent)
}

// exchange waits for the client's next turn, then calls a node. It fills in the times and the outcome of the
// records, unless the call has set an outcome, and adds them to the history.
func (c *searchClient) exchange(records []history.Record, call func(context.Context, *Node) error) {
	s := c.search
	if !sleep(s.ctx, memnet.Latency+time.Duration(c.dice.ExpFloat64()*float64(c.think))) {
		return
	}
	p := c.via
	if p == nil || !p.responsive() {
		p = s.reach(c.dice)
	}
	if p == nil {
		return
	}
	patience := c.dice.between(100*time.Millisecond, 5*time.Second) + ms(records[0].WaitMs)
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	invoke := sinceEpoch()
	err := call(ctx, p.node.Load())
	delivered := p.awake()
	time.Sleep(memnet.Latency)
	for i := range records {
		r := &records[i]
		if !delivered || s.mayBeWrong(invoke) {
			*r = asked(*r)
			setOutcome(r, errCrashed)
		} else if r.Outcome == "" {
			setOutcome(r, err)
		}
		r.Client, r.Endpoint, r.Invoke, r.Return = c.name, p.name, invoke, sinceEpoch()
		s.record(*r)
	}
}

// asked returns a record without its response.
func asked(r history.Record) history.Record {
	request := history.Record{
		Op: r.Op, Name: r.Name, With: r.With, Key: r.Key, WaitMs: r.WaitMs, LockDelayMs: r.LockDelayMs, Count: r.Count,
		Limit: r.Limit, MinHoldMs: r.MinHoldMs,
	}
	switch r.Op {
	case history.OpAcquire:
		request.Holder, request.Session = r.Holder, r.Session
		if r.Session == "" {
			request.TTLMs = r.TTLMs
		}
	case history.OpSession:
		request.Holder, request.TTLMs = r.Holder, r.TTLMs
	case history.OpHeartbeat, history.OpEnd:
		request.Session = r.Session
	case history.OpRenew, history.OpRelease, history.OpRevoke:
		request.Token, request.TTLMs = r.Token, r.TTLMs
	}
	return request
}

// setOutcome records what a client may conclude from an error.
func setOutcome(r *history.Record, err error) {
	e, ok := errors.AsType[*lease.Error](err)
	switch {
	case err == nil:
		r.Outcome = history.OK
		return
	case !ok:
		r.Outcome, r.Detail = history.Unknown, err.Error()
		return
	case e.Applied == lease.AppliedUnknown:
		r.Outcome = history.Unknown
	default:
		r.Outcome = history.Refused
	}
	r.Code, r.Reason, r.Detail, r.Replayed = e.Code, e.Reason, e.Detail, e.Replayed
	if e.Code != lease.CodeLeaseHeld {
		return
	}
	r.WaitedMs = e.Waited.Milliseconds()
	if len(e.BlockedBy) > 0 {
		r.HeldName = e.BlockedBy[0].Resource
	}
	if e.CurrentToken != 0 && !e.Replayed { // a replay names the holder at the first attempt
		r.HeldHolder, r.HeldToken, r.RemainingMs = e.Holder, e.CurrentToken, e.Remaining.Milliseconds()
	}
}

// send makes the request that a record describes. The result has no outcome if no node could be reached.
func (c *searchClient) send(r history.Record) history.Record {
	records := []history.Record{asked(r)}
	c.exchange(records, func(ctx context.Context, n *Node) error { return c.call(ctx, n, &records[0]) })
	return records[0]
}

// call makes a request, and adds a successful response to its record.
func (c *searchClient) call(ctx context.Context, n *Node, r *history.Record) (err error) {
	var result lease.OperationResult
	var session lease.Session
	switch o := c.operation(*r); r.Op {
	case history.OpAcquire:
		result.Lease, err = n.Acquire(ctx, *o.Acquire)
	case history.OpRenew:
		result.Lease, err = n.Renew(ctx, *o.Renew)
	case history.OpRelease:
		err = n.Release(ctx, *o.Release)
	case history.OpNext:
		result.Range, err = n.Next(ctx, *o.Next)
	case history.OpGet:
		result.Lease, _, err = n.GetLease(ctx, r.Name, false)
	case history.OpRevoke:
		_, _, err = n.Revoke(ctx, lease.RevokeRequest{Resource: r.Name, Token: r.Token})
	case history.OpQueue:
		var waiters []lease.Waiter
		waiters, _, err = n.GetQueue(ctx, r.Name, false)
		for _, w := range waiters {
			r.Waiters = append(r.Waiters, w.Holder)
		}
	case history.OpSession:
		session, err = n.CreateSession(ctx, lease.CreateSessionRequest{Holder: r.Holder, TTL: ms(r.TTLMs)})
	case history.OpHeartbeat:
		session, err = n.RenewSession(ctx, lease.RenewSessionRequest{Session: sessionOf(*r)})
	case history.OpEnd:
		_, err = n.EndSession(ctx, lease.EndSessionRequest{Session: sessionOf(*r)})
	}
	if err == nil && (r.Op == history.OpSession || r.Op == history.OpHeartbeat) {
		r.Session, r.TTLMs = session.ID.String(), session.TTL.Milliseconds()
		r.RemainingMs = session.Remaining.Milliseconds()
	} else if err == nil {
		setResult(r, result)
	}
	return err
}

// batch sends acquires, renewals, releases and allocations in one request.
func (c *searchClient) batch(records ...history.Record) []history.Record {
	var request lease.BatchRequest
	for _, r := range records {
		request.Operations = append(request.Operations, c.operation(r))
	}
	c.exchange(records, func(ctx context.Context, n *Node) error {
		results, err := n.Batch(ctx, request)
		for i, result := range results {
			if result.Err != nil {
				setOutcome(&records[i], result.Err)
			} else {
				setResult(&records[i], result)
			}
		}
		return err
	})
	return records
}

// operation returns the request of a record, if a batch can contain it.
func (c *searchClient) operation(r history.Record) (o lease.Operation) {
	key := lease.Key{Text: r.Key}
	switch r.Op {
	case history.OpAcquire:
		o.Acquire = &lease.AcquireRequest{
			Resource: r.Name, With: r.With, Holder: r.Holder, TTL: ms(r.TTLMs), Session: sessionOf(r),
			Wait: ms(r.WaitMs), LockDelay: ms(r.LockDelayMs), Key: key, Limit: r.Limit, MinHold: ms(r.MinHoldMs),
		}
		if size := c.search.Metadata; size > 0 {
			o.Acquire.Metadata = []byte(`{"m":"` + strings.Repeat("m", size) + `"}`)
		}
	case history.OpRenew:
		o.Renew = &lease.RenewRequest{Resource: r.Name, Token: r.Token, TTL: ms(r.TTLMs)}
	case history.OpRelease:
		o.Release = &lease.ReleaseRequest{Resource: r.Name, Token: r.Token}
	case history.OpNext:
		o.Next = &lease.NextRequest{Name: r.Name, Count: int(r.Count), Key: key}
	}
	return o
}

func sessionOf(r history.Record) lease.SessionID {
	id, _ := lease.ParseSessionID("session", r.Session) // zero if there is none
	return id
}

func setResult(r *history.Record, result lease.OperationResult) {
	l := result.Lease
	r.RemainingMs, r.Replayed = l.Remaining.Milliseconds(), l.Replayed || result.Range.Replayed
	switch r.Op {
	case history.OpAcquire:
		r.Token, r.TTLMs, r.WaitedMs = l.Token, l.TTL.Milliseconds(), l.Waited.Milliseconds()
		if r.Limit != 0 {
			r.Granted = l.Resource
		}
	case history.OpGet:
		r.Token, r.TTLMs, r.Holder = l.Token, l.TTL.Milliseconds(), l.Holder
	case history.OpRenew:
		r.Answered = l.Token
	case history.OpNext:
		r.First, r.Last = result.Range.First, result.Range.Last
	}
}
