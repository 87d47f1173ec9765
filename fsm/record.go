package fsm

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// acquisition is what an acquire has asked for.
type acquisition struct {
	resources []string // in the order asked for
	holder    string
	metadata  string // empty: none
	node      string // that holds the client's connection
	owner     string // the API key's name
	key       string // the text of its key; empty: none
	request   lease.RequestID
	session   lease.SessionID // zero: none
	ttl       int64           // ms; 0 on a session
	lockDelay int64           // ms
}

func (a *acquisition) onSession() bool { return a.session != lease.SessionID{} }

// liveLease is a live lease.
type liveLease struct {
	acquisition
	token    lease.Token
	deadline int64 // authority time, ms; 0 on a session
	granted  int64 // wall clock of the granting leader, Unix ms; never compared
	queued   bool  // indexed by request ID: it came from a queue, or from a pool without an idempotency key
	waited   int64 // ms in the queue
}

// lockDelay is why nobody can have a resource although nobody holds it.
type lockDelay struct {
	until int64       // authority time, ms
	token lease.Token // of the lease that it comes from
}

// waiter is an acquire in the queues of its resources, with one arrival number in all
// of them. It holds nothing meanwhile, so waiters cannot block each other for good.
type waiter struct {
	acquisition
	arrival  uint64
	since    int64 // authority time, ms
	deadline int64
	// leaseQuota is the owner's when it joined. It is checked when the waiter has its turn.
	leaseQuota int
	limit      int32 // if not zero, the only resource is a pool
	minHold    int32 // ms
}

// queue returns the name of the queue in which w waits for one of its resources.
func (w *waiter) queue(resource string) string {
	if w.limit != 0 {
		return poolQueue(resource)
	}
	return resource
}

// minHold keeps the resources of a grant from being granted again. It is a record of its own, created with the
// lease, so that it outlives the lease and costs other leases nothing.
type minHold struct {
	token     lease.Token
	until     int64 // authority time, ms
	owner     string
	resources []string
}

// session keeps leases and waiters alive.
type session struct {
	id       lease.SessionID
	holder   string
	owner    string // the API key's name
	ttl      int64  // ms
	deadline int64  // authority time, ms
}

// sequence is a named counter.
type sequence struct {
	last lease.Token // the last value issued, or the one below the first
	// explicitStart means that an operator set the first value, which exempts the sequence from the rate limit.
	explicitStart bool
	issued        bool
	frozen        bool
}

func (q sequence) describe(name string) lease.Sequence {
	v := lease.Sequence{Name: name, Issued: q.issued, Frozen: q.frozen}
	if q.issued {
		v.Last = q.last
	}
	return v
}

func (q sequence) merge(o sequence) sequence {
	q.last, q.explicitStart, q.issued = max(q.last, o.last), q.explicitStart || o.explicitStart, q.issued || o.issued
	return q
}

// stagedRestore are the chunks of a restore.
type stagedRestore struct {
	restore lease.RequestID
	until   int64 // authority time, ms
	chunks  []string
}

// keyRecord is the request of an Idempotency-Key. At most one of arrival and token is
// set; with neither the answer is in result.
type keyRecord struct {
	owner   string // the API key's name, which scopes the text
	text    string
	payload [16]byte
	expires int64 // authority time, ms; 0 while the waiter or the lease lives
	arrival uint64
	token   lease.Token
	result  string // see storedResult
}

// keyRetention is how long a key is kept after its request was answered, or after the
// waiter or the lease that it has made has gone; ms of authority time.
const keyRetention = 60_000

// endedLease is a lease in the history.
type endedLease struct {
	order      uint64 // see figures.endings
	token      lease.Token
	resources  []string
	holder     string
	owner      string
	request    lease.RequestID // zero unless it came out of a queue
	granted    int64           // wall clocks of the leaders, Unix ms; never compared
	endedAt    int64
	reason     lease.Reason
	superseded lease.Token // the next grant of one of the resources, or 0
	by, note   string      // who revoked it, and why
}

func (e *endedLease) info() lease.TokenInfo {
	return lease.TokenInfo{
		Token: e.token, State: lease.TokenState(e.reason), Resources: e.resources, Holder: e.holder,
		GrantedAt: wallTime(e.granted), EndedAt: wallTime(e.endedAt), SupersededBy: e.superseded, By: e.by, Note: e.note,
	}
}

func wallTime(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// event is a stored lease.Event. Its ID has no generation, because all stored events share the state's.
type event struct {
	id         lease.EventID
	kind       lease.EventType
	resource   string
	holder     string
	reason     string
	token      lease.Token
	superseded lease.Token
	at         int64 // the leader's wall clock, Unix ms
}

// scalars are the single values of the state.
type scalars struct {
	index      uint64 // last applied entry
	digest     uint64
	now        int64 // authority time, ms
	floorSet   bool
	floor      lease.Token
	counter    lease.Token // last token issued, or the floor
	grantsFrom int64       // authority time, ms
	rateFrom   lease.Token // what the rate rule counts from, since grantsFrom
	generation lease.Generation
	arrivals   uint64 // waiters so far: the last one's arrival
	endings    uint64 // ended leases so far: the last one's order
	// dropped is the last event that is not kept any more, or zero.
	dropped lease.EventID
	// stalled: a waiter could be granted but for a limit that passes.
	stalled bool
	level   int   // feature level
	budget  int64 // see SetBudget
	// unprotected is the reason of the last MarkUnprotected that still applies.
	unprotected string
}

// poolQueue returns the name of a pool's queue. No resource has that name, because it ends with a slash.
func poolQueue(pool string) string { return pool + "/" }

// maxTime is the largest authority time, ms, that an entry may carry: far
// beyond any clock, and far enough from overflow to add a TTL to it.
const maxTime = 1 << 62

// maxNode is the length limit of a node ID, in bytes.
const maxNode = 64

const maxTTL = int64(lease.MaxTTL / time.Millisecond)

// maxStaged is how long a restore may take from its first chunk, in ms of authority time.
const maxStaged = 600_000

// maxUnprotected is the longest MarkUnprotected.Reason, in bytes.
const maxUnprotected = 512
