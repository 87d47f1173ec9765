package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// Query is a question to the state. It changes nothing, not even time.
type Query interface{ query() }

// GetLease asks for the live lease of a resource; CodeNotHeld without one.
type GetLease struct{ Resource string }

// ListLeases asks for live leases in byte order of their resources.
type ListLeases struct{ lease.Page }

// GetQueue asks for the waiters of a resource and of the pool with that name, by arrival.
type GetQueue struct{ Resource string }

// GetToken asks what became of a token; CodeTokenUnknown above the counter.
type GetToken struct{ Token lease.Token }

// GetSequence asks for one sequence; CodeSequenceUnknown if there is none.
type GetSequence struct{ Name string }

// ListSequences asks for sequences in byte order of their names.
type ListSequences struct{ lease.Page }

// GetSession asks for one session; CodeSessionLost if it has ended or never
// was.
type GetSession struct{ ID lease.SessionID }

// ListSessions asks for the sessions that the caller may use, in the order of their
// ids. The page is one of the ids as text.
type ListSessions struct {
	lease.Page
	Caller lease.Caller
}

// GetFloor asks for the token floor.
type GetFloor struct{}

// Places asks what has become of requests that joined a queue. A node asks its
// own state.
type Places struct{ Requests []lease.RequestID }

// Waiting asks for the requests of all waiters, by arrival. The leader asks its
// own state.
type Waiting struct{}

// Events asks for at most Limit events after a position: those of resources
// with the prefix, and of the types if any are given. One answer may have fewer
// though there are more; the next one goes on from its Next. A node asks its
// own state.
type Events struct {
	After  lease.EventID
	Prefix string
	Types  []lease.EventType
	Limit  int
}

func (GetLease) query()      {}
func (ListLeases) query()    {}
func (GetQueue) query()      {}
func (GetToken) query()      {}
func (GetSequence) query()   {}
func (ListSequences) query() {}
func (GetSession) query()    {}
func (ListSessions) query()  {}
func (GetFloor) query()      {}
func (Places) query()        {}
func (Waiting) query()       {}
func (Events) query()        {}

// Answer is the answer to one query. Err is nil or a refusal; the member that
// the query's kind fills is set otherwise.
type Answer struct {
	Err       *lease.Error
	Leases    []lease.Lease  // GetLease: one; ListLeases
	Waiters   []lease.Waiter // GetQueue
	Token     lease.TokenInfo
	Sequences []lease.Sequence // GetSequence: one; ListSequences
	Sessions  []lease.Session  // GetSession: one; ListSessions
	Floor     lease.Floor
	Index     uint64 // GetFloor: the last applied entry
	// More says that a listing goes on after its last name.
	More bool

	Places   []RequestPlace // Places: one for each request
	Requests []Request      // Waiting
	Events   []lease.Event
	// Next is the position after the last event that was looked at: where the
	// query for the following ones begins. It is After when there was none.
	Next lease.EventID
}

// RequestPlace is what has become of a request that joined a queue. At most one member
// is set: with none the wait has ended without a grant, or the history no longer says.
type RequestPlace struct {
	Waits   *lease.Error // it is in the queue: lease.ReasonWaitAgain
	Granted lease.Lease  // it has a live lease
	Lost    *lease.Error // it was granted, and has ended: why
}

// Request is the request of one waiter, and the node that sent it.
type Request struct {
	ID   lease.RequestID
	Node string
}

// Query answers a question from the state as it is.
func (s *State) Query(q Query) Answer {
	switch q := q.(type) {
	case GetLease:
		token, ok := s.leases.tokenOf(q.Resource)
		if !ok {
			return Answer{Err: s.notHeld(q.Resource)}
		}
		return Answer{Leases: []lease.Lease{s.leaseOf(q.Resource, token)}}
	case ListLeases:
		return list(s.leases.ascend, q.Page, nil, func(a *Answer, name string, token lease.Token) bool {
			a.Leases = append(a.Leases, s.leaseOf(name, token))
			return true
		})
	case GetQueue:
		return s.queue(q.Resource)
	case GetToken:
		return s.tokenInfo(q.Token)
	case GetSequence:
		v, ok := s.sequences.Get(q.Name)
		if !ok {
			return Answer{Err: refuse(lease.CodeSequenceUnknown, storedtext.SequenceUnknown)}
		}
		return Answer{Sequences: []lease.Sequence{v.describe(q.Name)}}
	case ListSequences:
		return list(s.sequences.Ascend, q.Page, nil, func(a *Answer, name string, v sequence) bool {
			a.Sequences = append(a.Sequences, v.describe(name))
			return true
		})
	case GetSession:
		sess, ok := s.sessions.Get(q.ID.String())
		if !ok {
			return Answer{Err: sessionLost(lease.ReasonForgotten)}
		}
		return Answer{Sessions: []lease.Session{s.describeSession(sess)}}
	case ListSessions:
		visible := func(sess *session) bool { return q.Caller.Owns(sess.owner) }
		leases := 0
		return list(s.sessions.Ascend, q.Page, visible, func(a *Answer, _ string, sess *session) bool {
			v := s.describeSession(sess)
			a.Sessions = append(a.Sessions, v)
			leases += len(v.Leases)
			return leases < maxPageLeases
		})
	case GetFloor:
		if err := s.checkGranting(); err != nil && !s.floorSet {
			return Answer{Err: err}
		}
		return Answer{Index: s.index, Floor: lease.Floor{Floor: s.floor, LastToken: s.counter, Held: millis(max(0, s.grantsFrom-s.now))}}
	case Places:
		return Answer{Places: s.places(q.Requests)}
	case Waiting:
		var a Answer
		s.waiters.Scan(func(_ uint64, w *waiter) bool {
			a.Requests = append(a.Requests, Request{w.request, w.node})
			return true
		})
		return a
	case Events:
		return s.eventsAfter(q)
	}
	panic(fmt.Sprintf("fsm: no query: %T", q)) // DecodeQuery makes no other
}

// leaseOf is the lease of one of its resources.
func (s *State) leaseOf(resource string, token lease.Token) lease.Lease {
	h, _ := s.leases.get(token)
	l := s.describeLease(&h)
	l.Resource = resource
	return l
}

// notHeld describes a resource without a lease. It names the token of a minimum hold, which an operator can revoke.
func (s *State) notHeld(resource string) *lease.Error {
	err := refuse(lease.CodeNotHeld, storedtext.NotHeld)
	if m, ok := s.minHoldOf.Get(resource); ok {
		err.Detail, err.Reason = storedtext.MinHold, lease.ReasonMinHold
		err.CurrentToken, err.Remaining = m.token, millis(m.until-s.now)
	}
	return err
}

func (s *State) queue(resource string) (a Answer) {
	var arrivals []uint64
	for _, name := range [...]string{resource, poolQueue(resource)} {
		s.queues.Ascend(queueEntry{resource: name}, func(at queueEntry) bool {
			if at.resource == name {
				arrivals = append(arrivals, at.arrival)
			}
			return at.resource == name
		})
	}
	slices.Sort(arrivals)
	for _, arrival := range arrivals {
		w, _ := s.waiters.Get(arrival)
		a.Waiters = append(a.Waiters, lease.Waiter{
			Holder: w.holder, Node: w.node, Waited: millis(s.now - w.since), Session: w.session, Owner: w.owner,
			Limit: int(w.limit),
		})
	}
	return a
}

func (s *State) places(requests []lease.RequestID) []RequestPlace {
	all := make([]RequestPlace, len(requests))
	gone := map[lease.RequestID]*RequestPlace{}
	for i, request := range requests {
		switch at, ok := s.requests.Get(string(request[:])); {
		case !ok:
			gone[request] = &all[i]
		case at.arrival != 0:
			w, _ := s.waiters.Get(at.arrival)
			all[i].Waits = s.stillQueuedError(w)
		default:
			h, _ := s.leases.get(at.token)
			all[i].Granted = s.grantResult(&h, false).Lease
		}
	}
	if len(gone) > 0 {
		for e := range s.history.view().ofRequests(func(id lease.RequestID) bool { return gone[id] != nil }) {
			gone[e.request].Lost = s.lostError(e.resources[0], &e)
		}
	}
	return all
}

func (q Events) wants(e *event) bool {
	return strings.HasPrefix(e.resource, q.Prefix) && (len(q.Types) == 0 || slices.Contains(q.Types, e.kind))
}

// maxPageLeases is how many leases end a page of sessions before its limit, so that a page
// is no larger than what nodes send each other.
const maxPageLeases = 10_000

// list answers a listing of what is shown; nil shows all. add says whether the page has
// room for more.
func list[V any](
	ascend func(string, func(string, V) bool), p lease.Page, visible func(V) bool, add func(*Answer, string, V) bool,
) (a Answer) {
	if err := p.Check(); err != nil {
		return Answer{Err: refusal(err)}
	}
	n, room := 0, true
	ascend(max(p.Prefix, p.After), func(name string, v V) bool {
		switch {
		case !strings.HasPrefix(name, p.Prefix):
			return false
		case name == p.After, visible != nil && !visible(v): // After is exclusive
			return true
		case n == p.Limit || !room:
			a.More = true
			return false
		}
		n++
		room = add(&a, name, v)
		return true
	})
	return a
}
