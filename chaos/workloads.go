package chaos

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/highwater/highwater/lease"
)

// workload is one way to use a cluster.
type workload struct {
	name string
	// run performs the workload once, and the load's clients call it repeatedly. If dedicated is set, it instead runs
	// until ctx is done.
	run func(*worker, context.Context)
	// ops are the kinds of operation that the workload must add to the run's history.
	ops []Op
	// dedicated is the number of additional clients that run only this workload.
	dedicated int
}

var workloads = []workload{
	{"leases", (*worker).leases, []Op{OpAcquire, OpRenew, OpRelease, OpGet}, 0},
	{"queues", (*worker).queues, []Op{OpAcquire, OpRelease, OpQueue}, 0},
	{"sessions", (*worker).sessions, []Op{OpSession, OpAcquire, OpHeartbeat, OpEnd}, 0},
	{"sequences", (*worker).sequences, []Op{OpNext}, 0},
	{"groups", (*worker).groups, []Op{OpAcquire, OpRenew, OpRelease}, 0},
	{"batches", (*worker).batches, []Op{OpAcquire, OpRenew, OpRelease, OpNext}, 0},
	{"retries", (*worker).retries, []Op{OpAcquire, OpRelease, OpNext}, 0},
	{"register", (*worker).register, []Op{OpAcquire, OpWrite}, 0},
	{"revocations", (*worker).revocations, []Op{OpAcquire, OpRevoke}, 0},
	{"holds", (*worker).holds, []Op{OpHold}, 6},
	{"events", (*worker).events, []Op{OpEvent}, 2},
	{"shared_client", (*worker).sharedClient, []Op{OpAcquire, OpRenew, OpRelease, OpNext}, 1},
	{"pools", (*worker).pools, []Op{OpAcquire, OpRelease, OpQueue}, 0},
}

// Workloads returns the names of all workloads. docs/chaos.md describes them.
func Workloads() (names []string) {
	for _, w := range workloads {
		names = append(names, w.name)
	}
	return names
}

// leases tries to acquire a lease, and uses it.
func (w *worker) leases(ctx context.Context) {
	r := Record{Name: w.own("leases"), TTLMs: w.ttl()}
	if w.chance(2) {
		r.Name = w.shared("leases")
	}
	if w.chance(4) {
		r.LockDelayMs = 500
	}
	grant := w.acquire(ctx, r)
	if grant.Outcome != OK {
		w.do(ctx, Record{Op: OpGet, Name: r.Name})
		return
	}
	w.hold(ctx, grant)
}

// hold renews and reads a lease a few times, and then releases or abandons it.
func (w *worker) hold(ctx context.Context, grant Record) {
	for range w.random.IntN(3) {
		ttl := time.Duration(0)
		if w.chance(2) {
			ttl = lease.MinTTL + time.Duration(w.random.IntN(1000))*time.Millisecond
		}
		w.do(ctx, Record{Op: OpRenew, Name: grant.Name, Token: grant.Token, TTLMs: ttl.Milliseconds()})
		if w.chance(2) {
			w.do(ctx, Record{Op: OpGet, Name: grant.Name})
		}
	}
	if !w.chance(8) {
		w.release(ctx, grant)
	}
}

// revocations revokes its own lease or the lease that blocks it. A holder continues to use its revoked token.
func (w *worker) revocations(ctx context.Context) {
	r := w.acquire(ctx, Record{Name: w.shared("revocations"), TTLMs: w.ttl(), LockDelayMs: 200 * w.random.Int64N(2)})
	if token := cmp.Or(r.Token, r.HeldToken); token != 0 {
		w.do(ctx, Record{Op: OpRevoke, Name: r.Name, Token: token})
	}
	if r.Outcome == OK {
		w.hold(ctx, r)
	}
}

// queues waits for a contended resource.
func (w *worker) queues(ctx context.Context) {
	name := w.shared("queues")
	if w.chance(3) {
		w.do(ctx, Record{Op: OpQueue, Name: name})
	}
	wait := int64(0)
	if !w.chance(4) {
		wait = 500 + w.random.Int64N(2000)
	}
	if grant := w.acquire(ctx, Record{Name: name, TTLMs: w.ttl(), WaitMs: wait}); grant.Outcome == OK {
		w.hold(ctx, grant)
	}
}

// poolLevel is the feature level that has pools and minimum holds.
const poolLevel = 3

// pools competes for the slots of one pool. Clients disagree about its limit, some ask for a slot by name, and some set
// a minimum hold. The workload does nothing until the cluster supports pools and minimum holds, so a load can span an
// upgrade.
func (w *worker) pools(ctx context.Context) {
	if !w.supports(ctx, poolLevel) {
		pause(ctx, failureDelay)
		return
	}
	pool := w.load.Prefix + "pools/pool"
	if w.chance(3) {
		w.do(ctx, Record{Op: OpQueue, Name: pool})
	}
	r := Record{Name: pool, Limit: 2 + w.random.IntN(2), TTLMs: w.ttl()}
	if w.chance(6) {
		r.Name, r.Limit = lease.SlotName(pool, w.random.IntN(r.Limit)), 0
	}
	if !w.chance(4) {
		r.WaitMs = 500 + w.random.Int64N(1000)
	}
	if w.chance(4) {
		r.MinHoldMs = 100 + w.random.Int64N(400)
	}
	if w.chance(4) {
		r.Key = w.caller.unique()
	}
	grant := w.acquire(ctx, r)
	if r.Key != "" {
		grant = w.resend(ctx, grant) // the retry must return the same slot
	}
	if grant.Outcome == OK {
		grant.Name = cmp.Or(grant.Granted, grant.Name)
		w.hold(ctx, grant)
	}
}

// sessions acquires several leases with one session.
func (w *worker) sessions(ctx context.Context) {
	session := w.do(ctx, Record{Op: OpSession, Holder: w.caller.unique(), TTLMs: w.ttl()})
	if session.Outcome != OK {
		return
	}
	for range 1 + w.random.IntN(3) {
		r := Record{Name: w.shared("sessions"), Session: session.Session}
		if w.chance(3) {
			r.WaitMs = 500
		}
		if grant := w.acquire(ctx, r); grant.Outcome == OK && w.chance(3) {
			w.release(ctx, grant)
		}
		w.do(ctx, Record{Op: OpHeartbeat, Session: session.Session})
		w.do(ctx, Record{Op: OpGet, Name: r.Name})
	}
	if !w.chance(8) {
		w.do(ctx, Record{Op: OpEnd, Session: session.Session})
	}
}

func (w *worker) sequences(ctx context.Context) {
	w.do(ctx, Record{Op: OpNext, Name: w.shared(sequenceKind), Count: int64(1 + w.random.IntN(5))})
}

// groups acquires several resources in one grant.
func (w *worker) groups(ctx context.Context) {
	r := Record{TTLMs: w.ttl()}
	for _, k := range w.random.Perm(w.load.Shared + 1)[:1+w.random.IntN(w.load.Shared+1)] {
		name := fmt.Sprintf("%sgroups/%d", w.load.Prefix, k)
		if r.Name == "" {
			r.Name = name
		} else {
			r.With = append(r.With, name)
		}
	}
	if w.chance(2) {
		r.WaitMs = 500
	}
	if grant := w.acquire(ctx, r); grant.Outcome == OK {
		names := r.Names()
		grant.Name = names[w.random.IntN(len(names))] // any resource identifies the grant
		w.hold(ctx, grant)
	}
}

// batches sends several operations in one request.
func (w *worker) batches(ctx context.Context) {
	var got []Record
	batch := func(all ...Record) {
		w.send(ctx, func(ctx context.Context, at string) Record {
			got = w.caller.Batch(ctx, at, all)
			return got[0]
		})
	}
	batch(
		Record{Op: OpAcquire, Name: w.own("batches"), TTLMs: w.ttl()},
		Record{Op: OpNext, Name: w.shared(sequenceKind), Count: 2},
		Record{Op: OpAcquire, Name: w.shared("batches"), TTLMs: w.ttl()},
	)
	var then []Record
	for _, grant := range got {
		if grant.Op == OpAcquire && grant.Outcome == OK {
			then = append(then, Record{Op: OpRenew, Name: grant.Name, Token: grant.Token},
				Record{Op: OpRelease, Name: grant.Name, Token: grant.Token})
		}
	}
	if len(then) > 0 {
		batch(then...)
	}
}

// retries repeats requests with an idempotency key until their outcome is known, and sometimes once more. A retry must
// never revive a lease that has ended.
func (w *worker) retries(ctx context.Context) {
	known := func(r Record) Record {
		for range 5 {
			if r.Outcome != Unknown && r.Status != 0 && r.Status < 500 {
				break
			}
			r = w.resend(ctx, r)
		}
		return r
	}
	r := Record{Name: w.shared("retries"), TTLMs: w.ttl(), Key: w.caller.unique()}
	if w.chance(3) {
		r.WaitMs = 500
	}
	if grant := known(w.acquire(ctx, r)); grant.Outcome == OK {
		if w.chance(3) {
			w.resend(ctx, grant)
		}
		w.release(ctx, grant)
		if w.chance(2) {
			w.resend(ctx, grant)
		}
	}
	next := known(w.do(ctx, Record{Op: OpNext, Name: w.shared(sequenceKind), Count: 3, Key: w.caller.unique()}))
	if w.chance(3) {
		w.resend(ctx, next)
	}
}

// register writes to a guarded database under a lease. Some holders stall until the lease has expired, and write again.
func (w *worker) register(ctx context.Context) {
	to := w.load.Registers[w.random.IntN(len(w.load.Registers))]
	grant := w.acquire(ctx, Record{Name: w.shared("register"), TTLMs: lease.MinTTL.Milliseconds(), WaitMs: 2000})
	if grant.Outcome != OK {
		return
	}
	w.caller.Write(context.WithoutCancel(ctx), to, grant.Name, grant.Holder, grant.Token)
	if w.chance(3) {
		pause(ctx, lease.MinTTL+time.Duration(w.random.IntN(1000))*time.Millisecond)
		w.caller.Write(context.WithoutCancel(ctx), to, grant.Name, grant.Holder, grant.Token)
	}
	w.release(ctx, grant)
}
