package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/lease"
)

type searchWorkload struct {
	name string
	turn func(*searchClient)
}

var searchWorkloads = []searchWorkload{
	{"leases", (*searchClient).leases},
	{"queues", (*searchClient).queues},
	{"groups", (*searchClient).groups},
	{"sessions", (*searchClient).sessions},
	{"sequences", (*searchClient).sequences},
	{"batches", (*searchClient).batches},
	{"retries", (*searchClient).retries},
	{"revocations", (*searchClient).revocations},
	{"pools", (*searchClient).pools},
}

// startLoad starts clients that run the mix's workloads until the run ends.
func (s *search) startLoad() {
	turns := slices.DeleteFunc(slices.Clone(searchWorkloads), func(w searchWorkload) bool {
		return !slices.Contains(s.Workloads, w.name)
	})
	if s.Bulk {
		r := s.dice.fork()
		s.goroutines.Go(func() { s.sendBulk(r) })
	}
	shared := &register{values: map[string]history.Record{}}
	start := func(name string, turns ...searchWorkload) {
		c := &searchClient{search: s, name: name, dice: s.dice.fork(), think: s.Think, register: shared}
		s.goroutines.Go(func() {
			for s.ctx.Err() == nil {
				pick(c.dice, turns...).turn(c)
			}
		})
	}
	for i := range s.Clients {
		start(fmt.Sprint("c", i), turns...)
	}
	for i := 0; s.Long && i < 5; i++ {
		start(fmt.Sprint("p", i), searchWorkload{turn: (*searchClient).longWaits})
	}
}

// sendBulk now and then sends batches that together exceed one append, or one entry. They all ask for one resource,
// so that the state stays small, and are not recorded.
func (s *search) sendBulk(r dice) {
	request := acquire("bulk", "bulk", lease.MinTTL)
	request.Metadata = []byte(`{"m":"` + strings.Repeat("m", 4000) + `"}`)
	batch := lease.BatchRequest{Operations: slices.Repeat([]lease.Operation{{Acquire: &request}}, 100)}
	for sleep(s.ctx, r.between(time.Second, 6*time.Second)) {
		for range pick(r, 1, 1, 5) {
			if p := s.reach(r); p != nil {
				s.goroutines.Go(func() { p.node.Load().Batch(s.ctx, batch) })
			}
		}
	}
}

// request returns an acquire of one of the two resources of a kind, for which all clients compete.
func (c *searchClient) request(kind string) history.Record {
	return history.Record{
		Op: history.OpAcquire, Name: fmt.Sprint(kind, "/", c.dice.IntN(2)), Holder: c.unique(),
		TTLMs: pick[int64](c.dice, 1000, 1000, 3000),
	}
}

func (c *searchClient) next() history.Record {
	return history.Record{Op: history.OpNext, Name: "numbers", Count: 1 + c.dice.Int64N(3)}
}

// about returns a request about a lease that was granted.
func about(op history.Op, grant history.Record) history.Record {
	return history.Record{Op: op, Name: cmp.Or(grant.Granted, grant.Name), Token: grant.Token}
}

// use writes under a lease, renews and reads it, and usually releases it.
func (c *searchClient) use(grant history.Record) {
	if grant.Outcome != history.OK {
		return
	}
	for range c.dice.IntN(3) {
		r := about(pick(c.dice, history.OpRenew, history.OpRenew, history.OpGet), grant)
		if r.Op == history.OpRenew && c.dice.chance(0.5) {
			r.TTLMs = 1000 + c.dice.Int64N(1000)
		}
		c.send(r)
	}
	c.write(grant)
	if c.dice.chance(0.85) {
		c.send(about(history.OpRelease, grant))
	}
}

func (c *searchClient) leases() {
	r := c.request("leases")
	r.LockDelayMs = pick[int64](c.dice, 0, 0, 0, 500)
	c.use(c.send(r))
	if c.dice.chance(0.3) {
		c.send(about(history.OpGet, r))
	}
}

func (c *searchClient) queues() {
	r := c.request("queues")
	if c.dice.chance(0.3) {
		c.send(about(history.OpQueue, r))
	}
	r.WaitMs = pick[int64](c.dice, 0, 500, 2000, 8000)
	c.use(c.send(r))
}

// longWaits queues for leases that nobody releases, so that a waiter can outlive its node's keepalives.
func (c *searchClient) longWaits() {
	r := c.request("long")
	r.Name, r.TTLMs, r.WaitMs = "long", pick[int64](c.dice, 3000, 6000), 20_000
	if r = c.send(r); r.Outcome == history.OK {
		c.write(r)
	}
}

func (c *searchClient) groups() {
	r := c.request("groups")
	r.With, r.WaitMs = []string{fmt.Sprint("groups/", 2+c.dice.IntN(2))}, pick[int64](c.dice, 0, 1000)
	c.use(c.send(r))
}

// pools competes for the slots of a pool with differing limits, directly, and for all of them at once.
func (c *searchClient) pools() {
	r := c.request("pools")
	r.WaitMs, r.MinHoldMs = pick[int64](c.dice, 0, 500, 4000), pick[int64](c.dice, 0, 0, 300, 1500)
	switch c.dice.IntN(8) {
	case 0:
		r.With = []string{"pools/2"}
	case 1:
	default:
		r.Name, r.Limit, r.Key = "pools", 1+c.dice.IntN(3), pick(c.dice, "", c.unique())
	}
	if c.dice.chance(0.4) {
		c.send(about(history.OpQueue, r))
	}
	if r = c.send(r); r.Key != "" && r.Outcome == history.Unknown {
		r = c.send(r)
	}
	c.use(r)
}

func (c *searchClient) sessions() {
	created := c.send(history.Record{Op: history.OpSession, Holder: c.unique(), TTLMs: 2000})
	if created.Outcome != history.OK {
		return
	}
	for range 1 + c.dice.IntN(2) {
		r := c.request("sessions")
		r.Session, r.WaitMs = created.Session, pick[int64](c.dice, 0, 500)
		c.send(r)
		c.send(history.Record{Op: history.OpHeartbeat, Session: created.Session})
		c.send(about(history.OpGet, r))
	}
	if c.dice.chance(0.8) {
		c.send(history.Record{Op: history.OpEnd, Session: created.Session})
	}
}

func (c *searchClient) sequences() { c.send(c.next()) }

func (c *searchClient) batches() {
	var next, then []history.Record
	if c.dice.chance(0.5) { // a node never resends a batch that allocates values
		next = append(next, c.next())
	}
	for _, r := range c.batch(append(next, c.request("batches"), c.request("batches/"+c.name))...) {
		if r.Op == history.OpAcquire && r.Outcome == history.OK {
			then = append(then, about(pick(c.dice, history.OpRenew, history.OpRelease), r))
		}
	}
	if len(then) > 0 {
		c.batch(append(then, next...)...)
	}
}

// retries repeats a request with an idempotency key until its outcome is known, and sometimes after that.
func (c *searchClient) retries() {
	r := pick(c.dice, c.request("retries"), c.next())
	r.Key = c.unique()
	if r.Op == history.OpAcquire {
		r.WaitMs = pick[int64](c.dice, 0, 1000)
	}
	r = c.send(r)
	for left := 4; left > 0 && (r.Outcome == history.Unknown || r.Code == lease.CodeNoLeader); left-- {
		r = c.send(r)
	}
	if r.Op == history.OpAcquire {
		c.use(r)
	}
	if c.dice.chance(0.4) {
		c.send(r)
	}
}

// revocations revokes its own lease or the one that blocks it. A holder continues to use its revoked token.
func (c *searchClient) revocations() {
	r := c.send(c.request("revocations"))
	if token := cmp.Or(r.Token, r.HeldToken); token != 0 {
		c.send(history.Record{Op: history.OpRevoke, Name: r.Name, Token: token})
	}
	c.use(r)
}

// register is a model of a guarded resource. It shows whether the tokens would fence, but tests no real guard.
type register struct {
	mu     sync.Mutex
	values map[string]history.Record // the last accepted write, by resource
}

// write writes to the register with a lease's token, whether or not that is still live.
func (c *searchClient) write(grant history.Record) {
	r := about(history.OpWrite, grant)
	r.Client, r.Holder, r.Invoke, r.Outcome = c.name, grant.Holder, sinceEpoch(), history.Refused
	c.register.mu.Lock()
	switch last := c.register.values[r.Name]; {
	case r.Token < last.Token:
		r.Code = lease.CodeStaleToken
	case r.Token == last.Token && r.Holder != last.Holder:
		r.Code = lease.CodeTokenConflict
	default:
		r.Outcome, r.Version, r.Over = history.OK, last.Version+1, last.Token
		c.register.values[r.Name] = r
	}
	c.register.mu.Unlock()
	time.Sleep(time.Microsecond)
	r.Return = sinceEpoch()
	c.search.record(r)
}
