package contract

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

const queueResource = "jobs/orders"

// queue is an application in which requests insert and edit orders, and workers process them under one lease.
type queue struct {
	*guard
	cluster *client.Client
	placed  atomic.Int64
}

func workQueueProcessesEachOrderOnce(g *guard) {
	testkit.SkipIfShort(g.t, "waits for leases to expire")
	g.admin("CREATE TABLE orders (id INT PRIMARY KEY, processed INT NOT NULL DEFAULT 0, edits INT NOT NULL DEFAULT 0)")
	if g.Embedded {
		g.Writer.SetMaxOpenConns(1) // SQLite's lock has no queue, so the requests could starve the workers
	}
	cluster := clienttest.New(g.t)
	for _, install := range [][]string{
		g.cooperativeFlags(),
		{"install", "--table=orders", "--resource='" + queueResource + "'", "--operations=update,delete", "--columns=processed"},
	} {
		g.run(install[1], func(g *guard) {
			g.command(install...)
			q := &queue{guard: g, cluster: cluster}
			stop := q.serveRequests()
			defer stop()
			q.overtakeFrozenWorker(false)
			if !g.Embedded { // on SQLite, an open transaction blocks every writer
				q.overtakeFrozenWorker(true)
			}
			stop()
			q.work()
			g.want("SELECT COUNT(*), MIN(processed), MAX(processed), MIN(edits), MAX(edits) FROM orders",
				fmt.Sprint(q.placed.Load(), 1, 1, 1, 1))
			g.command("uninstall", install[1], "--drop-marks")
			g.admin("DELETE FROM orders")
		})
	}
}

// serveRequests inserts and edits orders without tokens until stop is called. No request may fail.
func (q *queue) serveRequests() (stop func()) {
	ctx, cancel := context.WithCancel(q.t.Context())
	var requests sync.WaitGroup
	requests.Go(func() {
		for pace := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-pace {
			for _, request := range []string{"INSERT INTO orders (id) VALUES (%d)", "UPDATE orders SET edits = edits + 1 WHERE id = %d"} {
				if _, err := q.Writer.Exec(fmt.Sprintf(request, q.placed.Load())); err != nil {
					q.t.Errorf("%s: %v, want success", request, err)
					return
				}
			}
			q.placed.Add(1)
		}
	})
	return func() { cancel(); requests.Wait() }
}

func (q *queue) awaitRequests() {
	want := q.placed.Load() + 3
	testkit.Until(q.t, "three more orders", func() bool { return q.placed.Load() >= want })
}

// start waits for the lease, seals, and returns the orders that are due.
func (q *queue) start(holder string, ttl time.Duration) (ctx context.Context, token lease.Token, due []string) {
	granted, err := q.cluster.Acquire(q.t.Context(),
		lease.AcquireRequest{Resource: queueResource, Holder: holder, TTL: ttl, Wait: testkit.Patience})
	q.must("Acquire", err)
	ctx = fence.WithToken(q.t.Context(), fence.FromLease(granted.Lease))
	q.must("Seal", q.Sealer.Seal(ctx))
	return ctx, granted.Token, strings.Fields(q.text("SELECT id FROM orders WHERE processed = 0 ORDER BY id"))
}

// process marks orders as processed in a fenced transaction. It is not idempotent, so only the guard keeps an order
// from being processed twice.
func (q *queue) process(ctx context.Context, due []string, beforeCommit func()) error {
	return q.InTx(ctx, nil, func(tx *sql.Tx) error {
		for _, id := range due {
			if _, err := tx.Exec("UPDATE orders SET processed = processed + 1 WHERE id = " + id); err != nil {
				return err
			}
		}
		beforeCommit()
		return nil
	})
}

// work runs a healthy worker once.
func (q *queue) work() {
	ctx, token, due := q.start("healthy", time.Hour)
	q.must("InTx", q.process(ctx, due, func() {}))
	q.must("Release", q.cluster.Release(ctx, lease.ReleaseRequest{Resource: queueResource, Token: token}))
}

// overtakeFrozenWorker freezes a worker that has read its orders, until its lease has expired and another worker has
// processed them.
func (q *queue) overtakeFrozenWorker(inTransaction bool) {
	q.awaitRequests()
	ctx, _, due := q.start("frozen", time.Second)
	freeze := sync.OnceFunc(func() {
		q.awaitRequests() // the frozen worker must not block the requests
		q.work()
	})
	if !inTransaction {
		freeze()
	}
	err := q.process(ctx, due[:1], freeze)
	if !errors.Is(err, fence.ErrFenced) || errors.Is(err, fence.ErrEvicted) != inTransaction {
		q.t.Errorf("InTx of the frozen worker returned %v, want ErrFenced, and ErrEvicted only for an open transaction", err)
	}
}
