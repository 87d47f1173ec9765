package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// model is a second implementation of the state machine that is as naive as possible: linear searches and big integers.
type model struct {
	now, wall  int64
	tenants    bool // the feature level has quotas
	deleted    map[string]modelSequence
	floorSet   bool
	floor      int64
	grantsFrom int64
	rateFrom   int64
	counter    int64
	leases     []*modelLease
	waiters    []*modelWaiter // in the order of arrival
	sessions   []*modelSession
	vacant     []modelDelay
	pools      bool // the feature level has pools and minimum holds
	holds      []modelHold
	sequences  map[string]*modelSequence
	keys       map[string]*modelKey // by owner and text
	history    []*modelEnded
	settled    []Settled
	events     []string // without their IDs
	started    int      // the number of events before the entry
	granted    []int64  // every token ever, in order
}

type modelLease struct {
	Acquire
	token, deadline, wall, waited int64
	queued                        bool
}

type modelWaiter struct {
	Acquire
	since, deadline int64
}

type modelSession struct {
	CreateSession
	deadline int64
}

type modelDelay struct {
	name         string
	until, token int64
}

type modelSequence struct {
	last             int64
	explicit, issued bool
	creator          string
}

type modelKey struct {
	payload [16]byte
	expires int64 // 0 while its waiter or lease lives
	waiter  *modelWaiter
	token   int64
	result  Result
}

type modelEnded struct {
	modelLease
	reason     lease.Reason
	superseded int64
	by, note   string
}

func newModel() *model {
	return &model{
		sequences: map[string]*modelSequence{}, deleted: map[string]modelSequence{}, keys: map[string]*modelKey{},
	}
}

var errModelQuota = lease.Error{Code: "too-busy", RetryAfter: time.Second}

// overQuota refuses a caller that would exceed its quota with more of a kind.
func (m *model) overQuota(c lease.Caller, kind string, more, quota int) *lease.Error {
	have := map[[2]string]int{}
	for _, l := range m.leases {
		have[[2]string{l.Caller.Name, "leases"}] += len(l.Resources)
	}
	for _, h := range m.holds {
		if !slices.Contains(m.leases, h.lease) {
			have[[2]string{h.lease.Caller.Name, "leases"}] += len(h.lease.Resources)
		}
	}
	for _, w := range m.waiters {
		have[[2]string{w.Caller.Name, "waiters"}]++
	}
	for _, on := range m.sessions {
		have[[2]string{on.Caller.Name, "sessions"}]++
	}
	for _, q := range m.sequences {
		have[[2]string{q.creator, "sequences"}]++
	}
	if !m.tenants || quota == 0 || have[[2]string{c.Name, kind}]+more <= quota {
		return nil
	}
	return &errModelQuota
}

func (m *model) newSequence(last int64, explicit bool, c lease.Caller) (*modelSequence, *lease.Error) {
	q := &modelSequence{last: last, explicit: explicit}
	if m.tenants {
		q.creator = c.Name
	}
	return q, m.overQuota(c, "sequences", 1, c.Quota.Sequences)
}

func (m *model) apply(now, wall int64, commands []Command) (results []Result, settled []Settled) {
	m.settled, m.started, m.wall = nil, len(m.events), wall
	m.now = max(m.now, now)
	// Expire each kind in order of deadline, then ID.
	for {
		var first *modelSession
		for _, on := range m.sessions {
			if on.deadline < m.now && (first == nil || on.deadline < first.deadline || on.deadline == first.deadline && on.ID.String() < first.ID.String()) {
				first = on
			}
		}
		if first == nil {
			break
		}
		m.endSession(first, "expired")
	}
	for {
		var first *modelLease
		for _, l := range m.leases {
			if l.Session == (lease.SessionID{}) && l.deadline < m.now && (first == nil || l.deadline < first.deadline || l.deadline == first.deadline && l.token < first.token) {
				first = l
			}
		}
		if first == nil {
			break
		}
		m.end(first, "expired", "", "")
	}
	m.vacant = slices.DeleteFunc(m.vacant, func(d modelDelay) bool { return d.until < m.now })
	m.holds = slices.DeleteFunc(m.holds, func(h modelHold) bool { return h.until < m.now })
	for {
		var first *modelWaiter
		for _, w := range m.waiters {
			if w.deadline < m.now && (first == nil || w.deadline < first.deadline) {
				first = w
			}
		}
		if first == nil {
			break
		}
		m.stop(first)
	}
	for name, k := range m.keys {
		if k.expires != 0 && k.expires < m.now {
			delete(m.keys, name)
		}
	}
	m.grantAll()
	for _, c := range commands {
		results = append(results, m.execute(c))
		m.grantAll()
	}
	return results, m.settled
}

func (m *model) tell(kind, resource string, token int64, holder, why string) {
	m.events = append(m.events, fmt.Sprint(kind, " ", resource, " ", token, " ", holder, " ", why))
}

// grantAll grants to waiters in order of arrival, until none is grantable.
func (m *model) grantAll() {
	for again := true; again; {
		again = false
		for _, w := range m.waiters {
			c, ok := m.choose(w.Acquire, w)
			if !ok {
				continue
			}
			l, err := m.grant(c, m.now-w.since, true)
			if err != nil && err.Code == lease.CodeTooBusy && err != &errModelQuota {
				continue
			}
			m.waiters = slices.DeleteFunc(m.waiters, func(o *modelWaiter) bool { return o == w })
			if err != nil {
				for _, name := range w.Resources {
					m.tell("left", name, 0, w.Holder, "expired")
				}
				m.deleteKey(w.Acquire)
				m.settled = append(m.settled, Settled{Request: w.Request, Result: Result{Err: err}})
			} else {
				if k := m.keyFor(w.Acquire); k != nil {
					k.waiter, k.token = nil, l.token
				}
				m.settled = append(m.settled, Settled{Request: w.Request, Result: m.answer(l, false)})
			}
			again = true
			break
		}
	}
}

func (m *model) holder(name string) *modelLease {
	for _, l := range m.leases {
		if slices.Contains(l.Resources, name) {
			return l
		}
	}
	return nil
}

// blockers returns why the resources cannot be granted, or nil. If w is given, its own queue entry does not block it.
func (m *model) blockers(names []string, w *modelWaiter) *lease.Error {
	var err *lease.Error
	for _, name := range names {
		b := lease.Blocker{Resource: name}
		var reason lease.Reason
		queue := 0
		for _, o := range m.waiters {
			if o.Limit == 0 && slices.Contains(o.Resources, name) {
				queue++
			}
		}
		first := slices.IndexFunc(m.waiters, func(o *modelWaiter) bool { return o.wants(name) })
		if first >= 0 && m.waiters[first] != w {
			reason = "queued"
		}
		for _, d := range m.vacant {
			if d.name == name {
				reason, b.Remaining = "lock_delay", ms(d.until-m.now)
			}
		}
		if h := m.holdOn(name); h != nil && ms(h.until-m.now) >= b.Remaining {
			reason, b.Remaining = "min-hold", ms(h.until-m.now)
		}
		if l := m.holder(name); l != nil {
			reason, b.Holder, b.CurrentToken, b.Remaining = "held", l.Holder, lease.Token(l.token), m.view(l).Remaining
		}
		if reason == "" {
			continue
		}
		if err == nil {
			err = &lease.Error{
				Code: "lease-held", Reason: reason, Holder: b.Holder, CurrentToken: b.CurrentToken, Remaining: b.Remaining,
				QueueLength: queue, RetryAfter: retryAfter(b.Remaining),
			}
		}
		if len(names) > 1 {
			err.BlockedBy = append(err.BlockedBy, b)
		}
	}
	return err
}

// retryAfter rounds to whole seconds, from 1 to 5.
func retryAfter(remaining time.Duration) time.Duration {
	for s := range 4 {
		if after := time.Duration(s+1) * time.Second; remaining <= after {
			return after
		}
	}
	return 5 * time.Second
}

// exhausted reports whether the last token has been issued. The state machine then rejects waiters in rounds, as
// released versions do. The model does not predict that order.
func (m *model) exhausted() bool { return m.counter == 999_999_999_999_999 }

func (m *model) grant(c Acquire, waited int64, queued bool) (*modelLease, *lease.Error) {
	if err := m.overQuota(c.Caller, "leases", len(c.Resources), c.Caller.Quota.Leases); err != nil {
		return nil, err
	}
	if err := m.notYet(); err != nil {
		return nil, err
	}
	if m.exhausted() {
		return nil, &lease.Error{Code: "tokens-exhausted", Applied: "no"}
	}
	if m.above(m.counter + 1) {
		return nil, m.rate()
	}
	m.counter++
	m.granted = append(m.granted, m.counter)
	l := &modelLease{Acquire: c, token: m.counter, wall: m.wall, deadline: m.now + c.TTL, waited: waited, queued: queued}
	m.leases = append(m.leases, l)
	if c.MinHold > 0 {
		m.holds = append(m.holds, modelHold{l, m.now + int64(c.MinHold)})
	}
	for _, name := range c.Resources {
		// Find the resource's last lease, if it has no successor.
		for _, e := range slices.Backward(m.history) {
			if slices.Contains(e.Resources, name) {
				if e.superseded == 0 {
					e.superseded = l.token
				}
				break
			}
		}
		m.tell("granted", name, l.token, c.Holder, "")
	}
	return l, nil
}

func (m *model) end(l *modelLease, reason lease.Reason, by, note string) {
	m.leases = slices.DeleteFunc(m.leases, func(o *modelLease) bool { return o == l })
	for _, name := range l.Resources {
		if l.LockDelay > 0 && reason != "released" {
			m.vacant = append(m.vacant, modelDelay{name, m.now + l.LockDelay, l.token})
		}
		m.tell(string(reason), name, l.token, l.Holder, note)
	}
	m.history = append(m.history, &modelEnded{modelLease: *l, reason: reason, by: by, note: note})
	if k := m.keyFor(l.Acquire); k != nil {
		k.expires = m.now + 60_000
	}
}

// quit removes a waiter and settles it with a result.
func (m *model) quit(w *modelWaiter, reason string, r Result, chunkOut bool) {
	m.settled = append(m.settled, Settled{Request: w.Request, Result: r})
	if k := m.keyFor(w.Acquire); k != nil {
		*k = modelKey{payload: k.payload, expires: m.now + 60_000, result: r}
	}
	if !chunkOut {
		m.deleteKey(w.Acquire)
	}
}

func (m *model) out(w *modelWaiter, reason string) {
	m.waiters = slices.DeleteFunc(m.waiters, func(o *modelWaiter) bool { return o == w })
	for _, name := range w.Resources {
		m.tell("left", name, 0, w.Holder, reason)
	}
}

func (m *model) stop(w *modelWaiter) Result {
	m.out(w, "expired")
	r := Result{Err: m.inVain(w)}
	m.quit(w, "expired", r, true)
	return r
}

func (m *model) inVain(w *modelWaiter) *lease.Error {
	err := m.refusal(w.Acquire)
	if err == nil {
		err = &lease.Error{Code: "lease-held", Reason: "held", RetryAfter: time.Second}
	}
	err.Waited = ms(m.now - w.since)
	return err
}

func (m *model) endSession(on *modelSession, reason lease.Reason) {
	m.sessions = slices.DeleteFunc(m.sessions, func(o *modelSession) bool { return o == on })
	for _, l := range slices.Clone(m.leases) {
		if l.Session == on.ID {
			m.end(l, "session_ended", "", "")
		}
	}
	for _, w := range slices.Clone(m.waiters) {
		if w.Session == on.ID {
			m.out(w, "session_ended")
			m.quit(w, "session_ended", Result{Err: &lease.Error{Code: "session-lost", Reason: reason}}, true)
		}
	}
}

func (m *model) session(id lease.SessionID, caller lease.Caller) (*modelSession, *lease.Error) {
	for _, on := range m.sessions {
		if on.ID == id {
			if !modelOwns(caller, on.Caller) {
				return nil, &lease.Error{Code: "forbidden"}
			}
			return on, nil
		}
	}
	return nil, &lease.Error{Code: "session-lost", Reason: "forgotten"}
}

func modelOwns(c, owner lease.Caller) bool {
	return c.Operate || owner.Name == "" || c.Name == owner.Name
}

// modelOperates supports only the permission for all names below a/.
func modelOperates(c lease.Caller, resources []string) bool {
	return len(c.OperateOn) > 0 && !slices.ContainsFunc(resources, func(name string) bool { return !strings.HasPrefix(name, "a/") })
}

func modelKeyName(c lease.Caller, text string) string { return c.Name + "\x00" + text }

func (m *model) keyFor(c Acquire) *modelKey { return m.keys[modelKeyName(c.Caller, c.Key.Text)] }

func (m *model) deleteKey(c Acquire) { delete(m.keys, modelKeyName(c.Caller, c.Key.Text)) }

// execute checks the idempotency key first.
func (m *model) execute(c Command) Result {
	key, caller := c.traits().key, c.traits().caller
	if a, ok := c.(Acquire); ok {
		if r := checkAcquire(a); r.Err != nil {
			return r
		}
		if a.Request == (lease.RequestID{}) && (a.Wait > 0 || key.Text != "") {
			return bad("request")
		}
		other := func(o Acquire) bool {
			return o.Request == a.Request && (o.Key.Text != a.Key.Text || o.Caller.Name != a.Caller.Name)
		}
		for _, w := range m.waiters {
			if other(w.Acquire) {
				return bad("request")
			}
		}
		for _, l := range m.leases {
			if l.queued && other(l.Acquire) {
				return bad("request")
			}
		}
	}
	if key.Text == "" {
		return m.run(c)
	}
	name := modelKeyName(caller, key.Text)
	k, ok := m.keys[name]
	if !ok {
		before := len(m.waiters)
		r := m.run(c)
		if r.Err != nil && slices.Contains([]lease.Code{"bad-request", "forbidden", "too-busy", "tokens-exhausted", "sequence-exhausted"}, r.Err.Code) {
			return r
		}
		k = &modelKey{payload: key.Payload}
		_, acquired := c.(Acquire)
		switch {
		case len(m.waiters) > before:
			k.waiter = m.waiters[before]
		case acquired && r.Err == nil:
			k.token = int64(r.Lease.Token)
		default:
			k.expires, k.result = m.now+60_000, r
		}
		m.keys[name] = k
		return r
	}
	if k.payload != key.Payload {
		return Result{Err: &lease.Error{Code: "idempotency-mismatch"}}
	}
	again, _ := c.(Acquire)
	switch {
	case k.waiter != nil:
		w := k.waiter
		if w.Request != again.Request {
			m.settled = append(m.settled, Settled{Request: w.Request, Result: Result{Err: m.waitAgain(w)}})
			w.Request, w.deadline = again.Request, m.now+again.Wait
			if again.Wait == 0 {
				r := m.stop(w)
				m.settled = m.settled[:len(m.settled)-1]
				return r
			}
		}
		return Result{Queued: true, Position: m.position(w)}
	case k.token != 0:
		return m.replayToken(k.token, again)
	}
	r := k.result
	r.Batch = slices.Clone(r.Batch)
	ago := ms(m.now - k.expires + 60_000)
	for i := range r.Batch {
		r.Batch[i] = m.replay(r.Batch[i], ago)
	}
	return m.replay(r, ago)
}

// waitAgain returns the error for a request that is still queued.
func (m *model) waitAgain(w *modelWaiter) *lease.Error {
	err := m.refusal(w.Acquire)
	err.Reason, err.Waited, err.Position, err.RetryAfter = "wait-again", ms(m.now-w.since), m.position(w), time.Second
	return err
}

func (m *model) replayToken(token int64, again Acquire) Result {
	for _, l := range m.leases {
		if l.token == token {
			if again.Resources != nil {
				l.Request = again.Request
			}
			return m.answer(l, true)
		}
	}
	for _, e := range m.history {
		if e.token == token {
			_, err := m.find(e.Resources[0], token, lease.Caller{Operate: true})
			return Result{Err: err}
		}
	}
	panic("a token that was never granted")
}

func (m *model) replay(r Result, ago time.Duration) Result {
	switch {
	case r.Err != nil:
		err := *r.Err
		err.Replayed = true
		if err.Code != "lease-held" {
			return Result{Err: &err}
		}
		left := func(token lease.Token, then time.Duration) time.Duration {
			if token == 0 {
				return max(0, then-ago)
			}
			for _, l := range m.leases {
				if l.token == int64(token) {
					return m.view(l).Remaining
				}
			}
			return 0
		}
		err.Remaining = left(err.CurrentToken, err.Remaining)
		err.RetryAfter = retryAfter(err.Remaining)
		err.BlockedBy = slices.Clone(err.BlockedBy)
		for i, b := range err.BlockedBy {
			err.BlockedBy[i].Remaining = left(b.CurrentToken, b.Remaining)
		}
		return Result{Err: &err}
	case r.Lease.Token != 0:
		return m.replayToken(int64(r.Lease.Token), Acquire{})
	case r.Session.ID != (lease.SessionID{}):
		on, err := m.session(r.Session.ID, lease.Caller{Operate: true})
		if err != nil {
			return Result{Err: err}
		}
		r.Session = m.viewSession(on)
		r.Session.Replayed = true
	case r.Range.Last != 0:
		r.Range.Replayed = true
	default:
		r.Replayed = true
	}
	return r
}

func (m *model) position(w *modelWaiter) (position int) {
	for _, name := range w.Resources {
		n := 0
		for _, o := range m.waiters {
			if slices.Contains(o.Resources, name) && (o.Limit == 0) == (w.Limit == 0) {
				n++
			}
			if o == w {
				break
			}
		}
		position = max(position, n)
	}
	return position
}

func (m *model) answer(l *modelLease, replayed bool) Result {
	v := m.view(l)
	if len(l.Resources) > 1 {
		v.With = l.Resources[1:]
	}
	v.Waited, v.Replayed = ms(l.waited), replayed
	return Result{Lease: v}
}

func checkAcquire(c Acquire) Result {
	switch {
	case len(c.Resources) == 0:
		return bad("resources")
	case !modelName(c.Resources[0]):
		return bad("resource")
	case c.Holder == "":
		return bad("holder")
	}
	for i, name := range c.Resources {
		if !modelName(name) || slices.Contains(c.Resources[:i], name) {
			return bad("resources")
		}
	}
	switch {
	case c.Wait < 0 || c.Wait > 86_400_000:
		return bad("wait_ms")
	case c.LockDelay < 0 || c.LockDelay > 60_000:
		return bad("lock_delay_ms")
	case c.MinHold < 0 || c.MinHold > 86_400_000:
		return bad("min_hold_ms")
	case c.Limit < 0 || c.Limit > 1024 || c.Limit > 0 && len(c.Resources) > 1:
		return bad("limit")
	case c.Session != (lease.SessionID{}) && c.TTL != 0,
		c.Session == (lease.SessionID{}) && (c.TTL < 1000 || c.TTL > 86_400_000):
		return bad("ttl_ms")
	}
	return Result{}
}

func bad(field string) Result {
	return Result{Err: &lease.Error{Code: lease.CodeBadRequest, Field: field}}
}

func (m *model) run(c Command) Result {
	if !m.pools && needsPools(c) {
		return Result{Err: &lease.Error{Code: "refused"}}
	}
	switch c := c.(type) {
	case SetFloor:
		if c.Floor < 0 || c.Floor > 999_999_999_999_999 {
			return bad("floor")
		}
		if c.Delay < 0 || c.Delay > 86_400_000 {
			return bad("delay")
		}
		if !m.floorSet {
			m.floorSet, m.floor, m.counter = true, int64(c.Floor), int64(c.Floor)
			m.rateFrom, m.grantsFrom = m.floor, m.now+c.Delay
		}
		return Result{}

	case RaiseFloor:
		if c.AtLeast < 1 || c.AtLeast > 999_999_999_999_999 {
			return bad("at_least")
		}
		if c.Delay < 0 || c.Delay > 86_400_000 {
			return bad("delay")
		}
		if !m.floorSet {
			return Result{Err: m.notYet()}
		}
		if n := int64(c.AtLeast); n > m.counter {
			from := max(m.grantsFrom, m.now+c.Delay)
			room := new(big.Int).Sub(m.upTo(m.now), big.NewInt(262_144))
			if m.now < m.grantsFrom || big.NewInt(n).Cmp(room) > 0 {
				// Both limits rise at the same rate, so the higher one applies.
				m.rateFrom, m.grantsFrom = max(n, m.upTo(from).Int64()-262_144), from
			}
			m.floor, m.counter = n, n
		}
		return Result{}

	case Acquire:
		if err := m.notYet(); err != nil {
			return Result{Err: err}
		}
		if c.Request != (lease.RequestID{}) {
			for _, w := range m.waiters {
				if w.Request == c.Request {
					return Result{Queued: true, Position: m.position(w)}
				}
			}
			for _, queued := range []bool{true, false} { // queued requests are found by ID, and others by resource
				for _, l := range m.leases {
					if l.Request == c.Request && l.Key.Text == c.Key.Text && l.Caller.Name == c.Caller.Name &&
						l.queued == queued && (queued || c.Limit == 0 && slices.Contains(l.Resources, c.Resources[0])) {
						return m.answer(l, false)
					}
				}
			}
		}
		if c.Session != (lease.SessionID{}) {
			if _, err := m.session(c.Session, c.Caller); err != nil {
				return Result{Err: err}
			}
		}
		chosen, ok := m.choose(c, nil)
		if !ok {
			if c.Wait == 0 {
				return Result{Err: m.refusal(c)}
			}
			if err := m.overQuota(c.Caller, "waiters", 1, c.Caller.Quota.Waiters); err != nil {
				return Result{Err: err}
			}
			if !m.tenants {
				c.Caller.Quota = lease.Quota{}
			}
			w := &modelWaiter{c, m.now, m.now + c.Wait}
			m.waiters = append(m.waiters, w)
			for _, name := range c.Resources {
				m.tell("queued", name, 0, c.Holder, "")
			}
			return Result{Queued: true, Position: m.position(w)}
		}
		l, err := m.grant(chosen, 0, c.Limit != 0 && c.Key.Text == "" && c.Request != lease.RequestID{})
		if err != nil {
			return Result{Err: err}
		}
		return m.answer(l, false)

	case Renew:
		if c.TTL != 0 && (c.TTL < 1000 || c.TTL > 86_400_000) && modelName(c.Resource) && c.Token.Valid() {
			return bad("ttl_ms")
		}
		l, err := m.find(c.Resource, int64(c.Token), c.Caller)
		if err != nil {
			return Result{Err: err}
		}
		if l.Session != (lease.SessionID{}) {
			on, err := m.session(l.Session, c.Caller)
			if err != nil {
				return Result{Err: err}
			}
			if c.TTL != 0 {
				return bad("ttl_ms")
			}
			on.deadline = max(on.deadline, m.now+on.TTL)
			return Result{Lease: m.view(l)}
		}
		if ttl := cmp.Or(c.TTL, l.TTL); m.now+ttl > l.deadline {
			l.deadline, l.TTL = m.now+ttl, ttl
		}
		return Result{Lease: m.view(l)}

	case Release:
		l, err := m.find(c.Resource, int64(c.Token), c.Caller)
		if err != nil {
			if err.Reason == "released" {
				return Result{}
			}
			return Result{Err: err}
		}
		m.end(l, "released", "", "")
		return Result{}

	case Revoke:
		if !modelName(c.Resource) {
			return bad("resource")
		}
		token := int64(c.Token)
		if h := m.holdOn(c.Resource); h != nil && (token == 0 || token == h.lease.token) {
			l := h.lease
			if !modelOwns(c.Caller, l.Caller) && !modelOperates(c.Caller, l.Resources) {
				return Result{Err: &lease.Error{Code: "forbidden"}}
			}
			m.holds = slices.DeleteFunc(m.holds, func(o modelHold) bool { return o.lease == l })
			if !slices.Contains(m.leases, l) {
				return Result{Token: lease.Token(l.token)}
			}
		}
		if token == 0 {
			l := m.holder(c.Resource)
			if l == nil {
				return Result{Err: &lease.Error{Code: "not-held"}}
			}
			token = l.token
		}
		l, err := m.find(c.Resource, token, c.Caller)
		if err != nil {
			return Result{Err: err}
		}
		m.end(l, "revoked", c.Caller.Name, c.Reason)
		return Result{Token: lease.Token(token)}

	case CreateSession:
		switch {
		case c.Holder == "":
			return bad("holder")
		case c.TTL < 1000 || c.TTL > 86_400_000:
			return bad("ttl_ms")
		case c.ID == (lease.SessionID{}):
			return bad("session")
		}
		if on, err := m.session(c.ID, lease.Caller{Operate: true}); err == nil {
			if on.Caller.Name != c.Caller.Name {
				return Result{Err: &lease.Error{Code: "forbidden"}}
			}
			return Result{Session: m.viewSession(on)}
		}
		if err := m.overQuota(c.Caller, "sessions", 1, c.Caller.Quota.Sessions); err != nil {
			return Result{Err: err}
		}
		on := &modelSession{c, m.now + c.TTL}
		m.sessions = append(m.sessions, on)
		return Result{Session: m.viewSession(on)}

	case RenewSession:
		if c.TTL != 0 && (c.TTL < 1000 || c.TTL > 86_400_000) {
			return bad("ttl_ms")
		}
		on, err := m.session(c.ID, c.Caller)
		if err != nil {
			return Result{Err: err}
		}
		if ttl := cmp.Or(c.TTL, on.TTL); m.now+ttl > on.deadline {
			on.deadline, on.TTL = m.now+ttl, ttl
		}
		return Result{Session: m.viewSession(on)}

	case EndSession:
		on, err := m.session(c.ID, c.Caller)
		if err != nil {
			return Result{Err: err}
		}
		m.endSession(on, "released")
		return Result{}

	case Abandon:
		for _, w := range m.waiters {
			if w.Request == c.Request {
				m.out(w, "abandoned")
				m.quit(w, "abandoned", Result{Err: m.inVain(w)}, false)
				return Result{}
			}
		}
		for _, l := range m.leases {
			if l.queued && l.Request == c.Request {
				m.end(l, "abandoned", "", "")
				return Result{}
			}
		}
		return Result{}

	case Batch:
		if len(c.Commands) == 0 {
			return bad("operations")
		}
		var r Result
		for _, one := range c.Commands {
			switch inner := one.(type) {
			case Acquire:
				inner.Caller, inner.Key = c.Caller, lease.Key{}
				if inner.Wait != 0 {
					r.Batch = append(r.Batch, bad("wait_ms"))
					continue
				}
				one = inner
			case Renew:
				inner.Caller = c.Caller
				one = inner
			case Release:
				inner.Caller = c.Caller
				one = inner
			}
			r.Batch = append(r.Batch, m.execute(one))
			m.grantAll()
		}
		return r

	case Next:
		if !modelName(c.Sequence) {
			return bad("sequence")
		}
		if c.Count < 1 || c.Count > 100_000 {
			return bad("count")
		}
		if err := m.notYet(); err != nil {
			return Result{Err: err}
		}
		q, ok := m.sequences[c.Sequence]
		if !ok {
			was := m.deleted[c.Sequence]
			if !was.explicit {
				was.last = max(was.last, m.floor)
			}
			var err *lease.Error
			if q, err = m.newSequence(was.last, was.explicit, c.Caller); err != nil {
				return Result{Err: err}
			}
		}
		if q.last+c.Count > 999_999_999_999_999 {
			return Result{Err: &lease.Error{Code: lease.CodeSequenceExhausted, Applied: "no"}}
		}
		if !q.explicit && m.above(q.last+c.Count) {
			return Result{Err: m.rate()}
		}
		m.sequences[c.Sequence] = q
		q.last, q.issued = q.last+c.Count, true
		return Result{Range: lease.Range{Name: c.Sequence, First: lease.Token(q.last - c.Count + 1), Last: lease.Token(q.last)}}

	case RaiseLevel:
		m.tenants, m.pools = true, m.pools || c.Level >= 3
		return Result{}

	case DeleteSequence:
		switch {
		case !m.tenants:
			return Result{Err: &lease.Error{Code: "refused"}}
		case !modelName(c.Sequence):
			return bad("sequence")
		case m.sequences[c.Sequence] == nil:
			return Result{Err: &lease.Error{Code: "sequence-unknown"}}
		}
		m.deleted[c.Sequence] = *m.sequences[c.Sequence]
		delete(m.sequences, c.Sequence)
		return Result{}

	case StartSequence:
		if !modelName(c.Sequence) {
			return bad("sequence")
		}
		if c.Start < 1 || c.Start > 999_999_999_999_999 {
			return bad("start")
		}
		if err := m.notYet(); err != nil {
			return Result{Err: err}
		}
		if m.sequences[c.Sequence] != nil {
			return Result{Err: &lease.Error{Code: "sequence-exists"}}
		}
		if last := m.deleted[c.Sequence].last; int64(c.Start) <= last {
			r := bad("start")
			r.Err.LowestStart = lease.Token(last + 1)
			return r
		}
		q, err := m.newSequence(int64(c.Start)-1, true, c.Caller)
		if err != nil {
			return Result{Err: err}
		}
		m.sequences[c.Sequence] = q
		return Result{Sequence: lease.Sequence{Name: c.Sequence}, Created: true}
	}
	panic("no command")
}

func (m *model) find(resource string, token int64, caller lease.Caller) (*modelLease, *lease.Error) {
	switch {
	case !modelName(resource):
		return nil, bad("resource").Err
	case token < 1 || token > 999_999_999_999_999:
		return nil, bad("token").Err
	case token > m.counter:
		return nil, &lease.Error{Code: lease.CodeTokenUnknown}
	}
	mine := func(l *modelLease) *lease.Error {
		switch {
		case !slices.Contains(l.Resources, resource):
			return &lease.Error{Code: lease.CodeTokenUnknown}
		case !modelOwns(caller, l.Caller) && !modelOperates(caller, l.Resources):
			return &lease.Error{Code: lease.CodeForbidden}
		}
		return nil
	}
	for _, l := range m.leases {
		if l.token == token {
			return l, mine(l)
		}
	}
	lost := &lease.Error{Code: lease.CodeLeaseLost, Reason: "forgotten"}
	if l := m.holder(resource); l != nil {
		lost.CurrentToken = lease.Token(l.token)
	}
	for _, e := range m.history {
		if e.token == token {
			if err := mine(&e.modelLease); err != nil {
				return nil, err
			}
			lost.Reason, lost.SupersededBy = e.reason, lease.Token(e.superseded)
		}
	}
	return nil, lost
}

func (m *model) notYet() *lease.Error {
	if !m.floorSet {
		return &lease.Error{Code: lease.CodeTooBusy, RetryAfter: time.Second}
	}
	if m.now < m.grantsFrom {
		return &lease.Error{Code: lease.CodeTooBusy, RetryAfter: ms(m.grantsFrom - m.now)}
	}
	return nil
}

// above reports whether n exceeds the rate limit.
func (m *model) above(n int64) bool { return big.NewInt(n).Cmp(m.allowed(m.now)) > 0 }

// upTo is allowed, capped at the last token.
func (m *model) upTo(now int64) *big.Int {
	if most := big.NewInt(999_999_999_999_999); m.allowed(now).Cmp(most) > 0 {
		return most
	}
	return m.allowed(now)
}

func (m *model) allowed(now int64) *big.Int {
	allowed := big.NewInt((now-m.grantsFrom)/1000 + 1)
	allowed.Mul(allowed, big.NewInt(262_144))
	return allowed.Add(allowed, big.NewInt(m.rateFrom))
}

func (m *model) rate() *lease.Error {
	return &lease.Error{Code: lease.CodeTooBusy, RetryAfter: ms(1000 - (m.now-m.grantsFrom)%1000)}
}

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func (m *model) view(l *modelLease) lease.Lease {
	v := lease.Lease{
		Resource: l.Resources[0], Holder: l.Holder, Token: lease.Token(l.token), Metadata: l.Metadata,
		TTL: ms(l.TTL), Remaining: ms(l.deadline - m.now), LockDelay: ms(l.LockDelay),
		Session: l.Session, Owner: l.Caller.Name, GrantedAt: time.UnixMilli(l.wall).UTC(),
	}
	for _, on := range m.sessions {
		if on.ID == l.Session {
			v.TTL, v.Remaining = ms(on.TTL), ms(on.deadline-m.now)
		}
	}
	return v
}

func (m *model) viewSession(on *modelSession) lease.Session {
	v := lease.Session{ID: on.ID, Holder: on.Holder, TTL: ms(on.TTL), Remaining: ms(on.deadline - m.now), Owner: on.Caller.Name}
	for _, l := range m.leases {
		if l.Session == on.ID {
			for _, name := range l.Resources {
				v.Leases = append(v.Leases, lease.SessionLease{Resource: name, Token: lease.Token(l.token)})
			}
		}
	}
	slices.SortFunc(v.Leases, func(a, b lease.SessionLease) int { return strings.Compare(a.Resource, b.Resource) })
	return v
}

// list answers a listing of leases.
func (m *model) list(p lease.Page) (a Answer) {
	for _, l := range m.leases {
		for _, name := range l.Resources {
			if strings.HasPrefix(name, p.Prefix) && name > p.After {
				v := m.view(l)
				v.Resource = name
				a.Leases = append(a.Leases, v)
			}
		}
	}
	slices.SortFunc(a.Leases, func(x, y lease.Lease) int { return strings.Compare(x.Resource, y.Resource) })
	if len(a.Leases) > p.Limit {
		a.Leases, a.More = a.Leases[:p.Limit], true
	}
	return a
}

func modelName(s string) bool { return s != "" && !strings.Contains(s, "..") }

// withoutDetail checks that errors have a detail, and removes it.
func withoutDetail(t interface{ Fatalf(string, ...any) }, results []Result) []Result {
	out := slices.Clone(results)
	for i, r := range out {
		out[i].Batch = nil
		if r.Batch != nil {
			out[i].Batch = withoutDetail(t, r.Batch)
		}
		if r.Err == nil {
			continue
		}
		e := *r.Err
		e.Detail, e.Procedure, e.Limit = "", "", ""
		out[i].Err = &e
		if (r.Err.Code == lease.CodeTooBusy) != (r.Err.Limit != "") {
			t.Fatalf("%v names the limit %q, want one exactly for too-busy", r.Err, r.Err.Limit)
		}
		if r.Err.Detail == "" {
			t.Fatalf("an error without detail: %+v", r.Err)
		}
	}
	return out
}

// stream draws log entries.
type stream struct {
	now   int64
	floor int64
	// pools makes most commands concern one pool and its slots.
	pools bool
	model *model // if set, it supplies live tokens
}

var drawnNames = rapid.SampledFrom([]string{"a", "a/b", "a/c", "b", "ü/1", "", "x/../y"})

func (s *stream) token(t *rapid.T) lease.Token {
	return lease.Token(rapid.OneOf(
		rapid.Int64Range(s.floor+1, s.floor+25),
		rapid.Int64Range(s.floor+1, s.floor+6),
		rapid.SampledFrom([]int64{-1, 0, s.floor - 1, s.floor, 1, int64(lease.MaxToken), int64(lease.MaxToken) + 1}),
	).Draw(t, "token"))
}

var (
	drawnTTL = rapid.SampledFrom([]int64{
		1000, 1000, 1500, 5000, 15_000, 60_000, 86_400_000,
		0, -1, 999, 86_400_001, 1 << 62, -1 << 63, 1<<63 - 1, 1<<58 + 15_000,
	})
	drawnLife   = rapid.SampledFrom([]int64{1000, 1500, 5000, 15_000, 60_000})
	drawnCaller = rapid.SampledFrom([]lease.Caller{
		{}, {Operate: true}, {Name: "k"}, {Name: "k"}, {Name: "k", Operate: true}, {Name: "j"}, {Name: "j", OperateOn: []string{"a/"}},
		{Name: "k", Quota: lease.Quota{Leases: 1, Sessions: 1, Waiters: 2, Sequences: 1}},
		{Name: "j", Quota: lease.Quota{Leases: 2, Waiters: 1, Sequences: 2}, OperateOn: []string{"a/"}},
	})
	drawnID = rapid.Custom(func(t *rapid.T) lease.SessionID {
		return lease.SessionID{15: byte(rapid.SampledFrom([]int{0, 1, 1, 2, 2, 3}).Draw(t, "session"))}
	})
	drawnRequest = rapid.Custom(func(t *rapid.T) lease.RequestID {
		return lease.RequestID{15: byte(rapid.IntRange(0, 12).Draw(t, "request"))}
	})
)

// drawKey returns one of a few idempotency keys, so that they repeat, nearly always with the same payload.
func drawKey(t *rapid.T, kind byte) lease.Key {
	n := rapid.SampledFrom([]int{0, 0, 0, 1, 2, 3}).Draw(t, "key")
	if n == 0 {
		return lease.Key{}
	}
	k := lease.Key{Text: fmt.Sprint(string(kind), n)}
	if rapid.IntRange(0, 9).Draw(t, "other payload") == 0 {
		k.Payload[0] = 1
	}
	return k
}

func (s *stream) acquire(t *rapid.T) Command {
	c := Acquire{
		Resources: []string{drawnNames.Draw(t, "name")},
		Holder:    rapid.SampledFrom([]string{"w1", "w2", "w2", "w3", "w4", "w5", ""}).Draw(t, "holder"),
		TTL:       drawnLife.Draw(t, "ttl"),
		Request:   drawnRequest.Draw(t, "request"),
		Caller:    drawnCaller.Draw(t, "caller"),
		Key:       drawKey(t, 'a'),
	}
	if rapid.IntRange(0, 5).Draw(t, "odd ttl") == 0 {
		c.TTL = drawnTTL.Draw(t, "any ttl")
	}
	if rapid.IntRange(0, 2).Draw(t, "several") == 0 {
		c.Resources = rapid.SliceOfN(rapid.SampledFrom([]string{"a", "a/b", "b", "c"}), 1, 3).Draw(t, "names")
	}
	if rapid.IntRange(0, 3).Draw(t, "on a session") == 0 {
		if c.Session = drawnID.Draw(t, "id"); c.Session != (lease.SessionID{}) && rapid.IntRange(0, 5).Draw(t, "both") > 0 {
			c.TTL = 0
		}
	}
	if rapid.Bool().Draw(t, "metadata") {
		c.Metadata = []byte(`{"build":7}`)
	}
	if rapid.IntRange(0, 3).Draw(t, "waits") > 0 {
		c.Wait = rapid.SampledFrom([]int64{1, 500, 5000, 5000, 90_000, 86_400_000, -1, 86_400_001}).Draw(t, "wait")
	}
	if rapid.IntRange(0, 3).Draw(t, "vacant") == 0 {
		c.LockDelay = rapid.SampledFrom([]int64{1, 1000, 60_000, 60_001, -1}).Draw(t, "lock delay")
	}
	if rapid.IntRange(0, 19).Draw(t, "options") == 0 {
		c.Limit = rapid.SampledFrom([]int32{0, 1, 2, 1025, -1}).Draw(t, "limit")
		c.MinHold = rapid.SampledFrom([]int32{0, 1000, 86_400_000, 86_400_001, -1}).Draw(t, "min hold")
	}
	return c
}

func (s *stream) command(t *rapid.T) Command {
	if s.pools && rapid.IntRange(0, 4).Draw(t, "pool") > 0 {
		return s.poolCommand(t)
	}
	name := drawnNames.Draw(t, "name")
	caller := drawnCaller.Draw(t, "caller")
	switch rapid.SampledFrom([]string{
		"acquire", "acquire", "acquire", "acquire", "renew", "release", "release", "next", "floor", "revoke", "start",
		"session", "heartbeat", "quit", "batch", "abandon", "raise", "level", "delete",
	}).Draw(t, "kind") {
	case "acquire":
		return s.acquire(t)
	case "level":
		return RaiseLevel{rapid.IntRange(LevelTenants, levelPools).Draw(t, "level")}
	case "delete":
		return DeleteSequence{Sequence: name, Key: drawKey(t, 'd'), Caller: caller}
	case "renew":
		return Renew{Resource: name, Token: s.token(t), TTL: drawnTTL.Draw(t, "ttl"), Caller: caller}
	case "release":
		return Release{Resource: name, Token: s.token(t), Caller: caller}
	case "next":
		return Next{
			Sequence: name, Key: drawKey(t, 'n'), Caller: caller,
			Count: rapid.SampledFrom([]int64{1, 1, 2, 100, 100_000, 100_000, 0, -1, 100_001, 1 << 32, 1<<32 + 1, 1<<63 - 1}).Draw(t, "count"),
		}
	case "revoke":
		c := Revoke{Resource: name, Token: s.token(t), Reason: "stuck", Key: drawKey(t, 'r'), Caller: caller}
		if c.Token < 1 || c.Token > lease.MaxToken {
			c.Token = 0
		}
		return c
	case "start":
		return StartSequence{Sequence: name, Start: lease.Token(rapid.SampledFrom([]int64{1, 1, 7, 0, 1 << 50}).Draw(t, "start")), Key: drawKey(t, 's'), Caller: caller}
	case "session":
		return CreateSession{ID: drawnID.Draw(t, "id"), Holder: "w", TTL: drawnTTL.Draw(t, "ttl"), Key: drawKey(t, 'c'), Caller: caller}
	case "heartbeat":
		return RenewSession{ID: drawnID.Draw(t, "id"), TTL: drawnTTL.Draw(t, "ttl"), Caller: caller}
	case "quit":
		return EndSession{ID: drawnID.Draw(t, "id"), Key: drawKey(t, 'q'), Caller: caller}
	case "batch":
		c := Batch{Key: drawKey(t, 'b'), Caller: caller}
		for range rapid.IntRange(0, 4).Draw(t, "operations") {
			switch rapid.IntRange(0, 3).Draw(t, "operation") {
			case 0, 1:
				c.Commands = append(c.Commands, s.acquire(t))
			case 2:
				c.Commands = append(c.Commands, Release{Resource: drawnNames.Draw(t, "name"), Token: s.token(t)})
			case 3:
				c.Commands = append(c.Commands, Renew{Resource: drawnNames.Draw(t, "name"), Token: s.token(t)})
			}
		}
		return c
	case "abandon":
		return Abandon{Request: drawnRequest.Draw(t, "request")}
	case "raise":
		least := s.floor + rapid.Int64Range(1, 12).Draw(t, "at least")
		if rapid.IntRange(0, 19).Draw(t, "far") == 0 {
			least = rapid.SampledFrom([]int64{s.floor + 262_143, s.floor + 262_145, s.floor + 1<<22, -1, 0, int64(lease.MaxToken) - 3, int64(lease.MaxToken), int64(lease.MaxToken) + 1}).Draw(t, "far")
		}
		return RaiseFloor{AtLeast: lease.Token(least), Delay: rapid.SampledFrom([]int64{0, 0, 1000, 1000, -1}).Draw(t, "delay")}
	}
	return SetFloor{
		Floor: lease.Token(rapid.SampledFrom([]int64{0, s.floor, 1 << 50, -1}).Draw(t, "floor")),
		Delay: rapid.SampledFrom([]int64{0, 1000, -1}).Draw(t, "delay"),
	}
}

type drawnEntry struct {
	index, term, stamped uint64
	now, wall            int64
	lead                 bool
	commands             []Command
}

func (e drawnEntry) bytes() []byte {
	if e.lead {
		return LeadEntry(e.wall)
	}
	return entryOf(e.stamped, e.now, e.wall, e.commands...)
}

func (s *stream) entry(t *rapid.T, last drawnEntry) drawnEntry {
	e := drawnEntry{
		index: last.index + rapid.Uint64Range(1, 3).Draw(t, "gap"),
		term:  last.term + rapid.SampledFrom([]uint64{0, 0, 0, 1}).Draw(t, "new terms"),
		wall:  rapid.Int64Range(-1<<40, 1<<42).Draw(t, "wall"),
		lead:  rapid.IntRange(0, 9).Draw(t, "lead") == 0,
	}
	e.stamped = e.term
	if e.term > 0 && rapid.IntRange(0, 7).Draw(t, "void") == 0 {
		e.stamped--
	}
	s.now += rapid.SampledFrom([]int64{0, 0, 0, 1, 10, 499, 500, 999, 1000, 1001, 5000, 90_000}).Draw(t, "elapsed")
	e.now = max(0, s.now-rapid.SampledFrom([]int64{0, 0, 0, 1, 1000, 1 << 40}).Draw(t, "back"))
	e.commands = rapid.SliceOfN(rapid.Custom(s.command), 0, 6).Draw(t, "commands")
	return e
}

// Replicas that apply a random log give the model's results and events, and keep invariants I1 to I4 and I8 at every
// step. They stay byte-equal, even if one starts from a snapshot. No waiter is skipped, granted twice or lost.
func TestModelAgreesWithEveryReplica(t *testing.T) {
	checkRandomly(t, func(t *rapid.T) {
		s := &stream{floor: rapid.SampledFrom([]int64{0, 1 << 40, int64(lease.MaxToken) - 3}).Draw(t, "floor")}
		s.pools = rapid.Bool().Draw(t, "pools")
		a, b, m := New(), New(), newModel()
		var c *State
		last := drawnEntry{index: 0, term: 1}
		values := map[string]lease.Token{}
		restoreAt := rapid.IntRange(0, 25).Draw(t, "restore at")

		for step := range rapid.IntRange(1, 40).Draw(t, "entries") {
			e := s.entry(t, last)
			if step == 0 {
				e.lead, e.stamped, e.commands = false, e.term, append([]Command{SetFloor{
					Floor: lease.Token(s.floor), Delay: rapid.SampledFrom([]int64{0, 0, 1000}).Draw(t, "first delay"),
				}}, e.commands...)
				if s.pools {
					e.commands = slices.Insert(e.commands, 1, Command(RaiseLevel{levelPools}))
				}
			}
			last, s.model = e, m
			before, beforeBytes := a.Info(), leasesOf(a)

			out, err := a.Apply(e.index, e.term, e.bytes())
			if err != nil {
				t.Fatalf("entry %d: %v", e.index, err)
			}
			want := Outcome{Term: e.term, Now: m.now}
			switch {
			case e.lead:
			case e.stamped != e.term:
				want.Void = true
			default:
				want.Results, want.Settled = m.apply(e.now, e.wall, e.commands)
				want.Now = m.now
				sameEvents(t, a, e, m.events[m.started:], m.exhausted())
				if len(m.events) > m.started {
					want.Happened = map[lease.EventType]int{}
				}
				for _, event := range m.events[m.started:] {
					kind, _, _ := strings.Cut(event, " ")
					want.Happened[lease.EventType(kind)]++
				}
			}
			got := out
			got.Results = withoutDetail(t, out.Results)
			if len(got.Results) != len(want.Results) {
				t.Fatalf("%d results, want %d", len(got.Results), len(want.Results))
			}
			for i := range got.Results {
				if !reflect.DeepEqual(got.Results[i], want.Results[i]) {
					t.Fatalf("%#v gave\n%+v %+v\nwant\n%+v %+v", e.commands[i], got.Results[i], got.Results[i].Err, want.Results[i], want.Results[i].Err)
				}
			}
			if len(out.Settled) != len(want.Settled) {
				t.Fatalf("settled %+v, want %+v", out.Settled, want.Settled)
			}
			if m.exhausted() {
				byRequest := func(a, b Settled) int { return bytes.Compare(a.Request[:], b.Request[:]) }
				got.Settled = slices.SortedStableFunc(slices.Values(got.Settled), byRequest)
				slices.SortStableFunc(want.Settled, byRequest)
			}
			for i := range got.Settled {
				g, w := withoutDetail(t, []Result{got.Settled[i].Result})[0], want.Settled[i].Result
				if w.Err != nil {
					w.Err.Detail = ""
				}
				if got.Settled[i].Request != want.Settled[i].Request || !reflect.DeepEqual(g, w) {
					t.Fatalf("settled %x:\n%+v %+v\nwant %x\n%+v %+v", got.Settled[i].Request, g, g.Err, want.Settled[i].Request, w, w.Err)
				}
			}
			got.Results, want.Results, got.Settled, want.Settled = nil, nil, nil, nil
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("outcome %+v, want %+v", got, want)
			}

			after := a.Info()
			if after.Now < before.Now {
				t.Fatalf("time went back from %d to %d", before.Now, after.Now)
			}
			if after.LastToken < before.LastToken {
				t.Fatalf("the counter went back from %d to %d", before.LastToken, after.LastToken)
			}
			if e.lead || out.Void {
				unchanged := after
				unchanged.Index, unchanged.Digest, unchanged.Position = before.Index, before.Digest, before.Position
				if unchanged != before || !reflect.DeepEqual(leasesOf(a), beforeBytes) {
					t.Fatalf("an entry that must change nothing made %+v of %+v", after, before)
				}
			}
			if after.Index != e.index || after.Digest == before.Digest {
				t.Fatalf("index %d and digest do not follow entry %d", after.Index, e.index)
			}
			if after.Waiters != len(m.waiters) || after.Sessions != len(m.sessions) {
				t.Fatalf("%d waiters and %d sessions, want %d and %d", after.Waiters, after.Sessions, len(m.waiters), len(m.sessions))
			}
			checkIndexes(t, a)
			for _, r := range out.Results {
				if r.Range.Last == 0 || r.Range.Replayed {
					continue
				}
				if r.Range.First <= values[r.Range.Name] || r.Range.Last < r.Range.First {
					t.Fatalf("range %+v after value %d", r.Range, values[r.Range.Name])
				}
				values[r.Range.Name] = r.Range.Last
			}

			// The full log gives the same state as a snapshot and the rest of the log.
			if step == restoreAt {
				if c, err = ReadSnapshot(bytes.NewReader(bytesOf(t, b))); err != nil {
					t.Fatal(err)
				}
			}
			for _, replica := range []*State{b, c} {
				if replica == nil {
					continue
				}
				again, err := replica.Apply(e.index, e.term, e.bytes())
				if err != nil || !reflect.DeepEqual(again, out) {
					t.Fatalf("a replica's outcome is %+v, %v, want %+v", again, err, out)
				}
				if replica.Info() != after || !bytes.Equal(bytesOf(t, replica), bytesOf(t, a)) {
					t.Fatalf("replicas differ after entry %d", e.index)
				}
			}

			// Queries agree with the model too.
			page := lease.Page{
				Prefix: rapid.SampledFrom([]string{"", "a", "a/", "b", "z"}).Draw(t, "prefix"),
				After:  rapid.SampledFrom([]string{"", "a", "a/b", "a/bb", "z"}).Draw(t, "after"),
				Limit:  rapid.IntRange(1, 4).Draw(t, "limit"),
			}
			if got, want := a.Query(ListLeases{page}), m.list(page); !reflect.DeepEqual(got, want) {
				t.Fatalf("list %+v gave %+v, want %+v", page, got, want)
			}
			for _, name := range []string{"a", "b", "c", "a/0"} {
				var holders []string
				for _, w := range m.waiters {
					if slices.Contains(w.Resources, name) {
						holders = append(holders, w.Holder)
					}
				}
				var got []string
				for _, w := range a.Query(GetQueue{name}).Waiters {
					got = append(got, w.Holder)
				}
				if !slices.Equal(got, holders) {
					t.Fatalf("the queue of %s is %v, want %v", name, got, holders)
				}
			}
			for _, token := range m.granted {
				want := lease.TokenInfo{State: lease.StateCurrent}
				for _, e := range m.history {
					if e.token == token {
						want = lease.TokenInfo{State: lease.TokenState(e.reason), SupersededBy: lease.Token(e.superseded), By: e.by, Note: e.note}
					}
				}
				got := a.Query(GetToken{lease.Token(token)})
				if got.Err != nil || got.Token.State != want.State || got.Token.SupersededBy != want.SupersededBy || got.Token.By != want.By || got.Token.Note != want.Note {
					t.Fatalf("token %d gave %+v, want %+v", token, got, want)
				}
			}
		}
		if !slices.IsSorted(m.granted) || len(slices.Compact(slices.Clone(m.granted))) != len(m.granted) {
			t.Fatalf("tokens do not rise strictly: %v", m.granted)
		}
	})
}

// sameEvents checks that an entry emitted the model's events, numbered from 1.
func sameEvents(t *rapid.T, s *State, e drawnEntry, want []string, anyOrder bool) {
	a := s.Query(Events{After: lease.EventID{Generation: s.generation, Index: e.index}, Limit: 1000})
	var got []string
	for i, ev := range a.Events {
		if ev.ID != (lease.EventID{Generation: s.generation, Index: e.index, N: uint32(i + 1)}) || !ev.At.Equal(time.UnixMilli(e.wall)) {
			t.Fatalf("event %+v of entry %d", ev, e.index)
		}
		got = append(got, fmt.Sprint(ev.Type, " ", ev.Resource, " ", ev.Token, " ", ev.Holder, " ", ev.Reason))
	}
	if anyOrder {
		got, want = slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("events\n%q, want\n%q", got, want)
	}
	if a.Next != s.position() || a.More {
		t.Fatalf("after the events comes %v, want %v", a.Next, s.position())
	}
}

func leasesOf(s *State) []liveLease {
	var all []liveLease
	for h := range leasesIn(s.leases.byToken.MapView) {
		all = append(all, *h)
	}
	return all
}

func bytesOf(t interface{ Fatalf(string, ...any) }, s *State) []byte {
	var b bytes.Buffer
	n, err := s.Snapshot().WriteTo(&b)
	if err != nil || n != int64(b.Len()) {
		t.Fatalf("WriteTo: %d of %d bytes, %v", n, b.Len(), err)
	}
	return b.Bytes()
}

// checkIndexes checks that the indexes equal those rebuilt from the records, and that nothing is past its deadline.
func checkIndexes(t interface{ Fatalf(string, ...any) }, s *State) {
	again, err := ReadSnapshot(bytes.NewReader(bytesOf(t, s)))
	if err != nil {
		t.Fatalf("the state cannot be restored: %v", err)
	}
	got, want := viewsOf(s), viewsOf(again)
	for name := range want {
		if !reflect.DeepEqual(got[name], want[name]) {
			t.Fatalf("%s are %v, and follow from the records as %v", name, got[name], want[name])
		}
	}
	if s.entry.settled != nil || len(s.entry.freed) > 0 || s.freedSlots.Len() > 0 {
		t.Fatalf("an entry has left %+v", s.entry)
	}
	for name, first := range map[string]int64{"lease": endOf(s.leases.nextExpiry()), "wait": endOf(s.waitExpiries.Min())} {
		if first < s.now {
			t.Fatalf("a %s is live at %d, after its deadline %d", name, s.now, first)
		}
	}
	// No grantable waiter is left in a queue.
	s.waiters.Scan(func(_ uint64, w *waiter) bool {
		if w.limit == 0 && s.grantable(w) && !s.stalled {
			t.Fatalf("waiter %+v has its turn and is not granted", w)
		}
		return true
	})
	for pool, set := range s.leases.heldSlots.Scan {
		for number := range lease.MaxLimit {
			if set[number/64]>>(number%64)&1 == 0 {
				continue
			}
			if _, taken := s.leases.tokenOf(lease.SlotName(pool, number)); !taken {
				t.Fatalf("slot %d of %s is cached as held, but is not", number, pool)
			}
		}
	}
}

func endOf[ID cmp.Ordered](e expiry[ID], ok bool) int64 {
	if ok {
		return e.deadline
	}
	return math.MaxInt64
}

func viewsOf(s *State) map[string]any {
	entries := func(m packed.Map) map[string]packed.Record {
		all := map[string]packed.Record{}
		for key, value := range m.From("") {
			all[string(key)] = value
		}
		return all
	}
	positions := func(m packed.Map) map[string][2]uint64 {
		all := map[string][2]uint64{}
		for key, value := range m.From("") {
			all[string(key)] = [2]uint64{value.Uint() - s.history.first, value.Uint()}
		}
		return all
	}
	return map[string]any{
		"leases": entries(s.leases.byResource), "lease ends": entries(s.leases.byDeadline),
		"requests": maps.Collect(s.requests.Scan), "lengths": maps.Collect(s.queueLengths.Scan),
		"tokens": positions(s.history.byToken), "latest": positions(s.history.latest),
		"queues": s.queues.Items(), "members": entries(s.members), "session ends": s.sessionExpiries.Items(),
		"delay ends": s.delayExpiries.Items(), "wait ends": s.waitExpiries.Items(), "key ends": entries(s.keys.byExpiry),
		"pool seats": s.poolEntries.Items(), "holds": maps.Collect(s.minHoldOf.Scan), "hold ends": s.minHoldExpiries.Items(),
		"usage": s.usage, "history size": s.history.size, "events size": s.events.size,
	}
}
