package goclient_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/lease"
)

// Hold keeps a lease until Close. Meanwhile, nobody else gets the resource.
func Example_hold() {
	first, err := c.Hold(ctx, lease.AcquireRequest{Resource: "reports/daily", Holder: "worker-A"})
	check(err)

	rival := lease.AcquireRequest{Resource: "reports/daily", Holder: "worker-B"}
	_, err = c.Hold(ctx, rival)
	fmt.Println("refused:", errors.Is(err, lease.ErrLeaseHeld))

	check(first.Close())
	second, err := c.Hold(ctx, rival)
	check(err)
	defer second.Close()
	fmt.Println("the next token is larger:", second.Token() > first.Token())
	// Output:
	// refused: true
	// the next token is larger: true
}

// InTx presents the token of its context to the database's guard, which rejects an earlier holder.
func Example_fencedTransaction() {
	setAmount := func(ctx context.Context, amount int) error {
		return fencesqlite.InTx(ctx, db, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE invoices SET amount = ? WHERE id = 'B-1042'", amount)
			return err
		})
	}
	stalled, err := c.Hold(ctx, lease.AcquireRequest{Resource: "invoices/B-1042", Holder: "worker-A"})
	check(err)
	defer stalled.Close()

	// worker-A loses its lease, and worker-B takes over.
	_, err = c.Revoke(ctx, lease.RevokeRequest{Resource: "invoices/B-1042"})
	check(err)
	held, err := c.Hold(ctx, lease.AcquireRequest{Resource: "invoices/B-1042", Holder: "worker-B"})
	check(err)
	defer held.Close()
	check(setAmount(held.Context(), 107))

	// worker-A has not noticed the loss, and writes with its old token.
	err = setAmount(context.WithoutCancel(stalled.Context()), 105)
	fmt.Println("the late write is rejected:", errors.Is(err, fence.ErrFenced))

	var amount int
	check(db.QueryRow("SELECT amount FROM invoices").Scan(&amount))
	fmt.Println("amount:", amount)
	// Output:
	// the late write is rejected: true
	// amount: 107
}

// Every host calls RunOnce with the same run. A host repeats a run that has failed, and skips a run that has succeeded.
func Example_scheduledRun() {
	for _, host := range []string{"host-a", "host-b", "host-c"} {
		request := lease.AcquireRequest{Resource: "cron/backup", Holder: host, Wait: time.Hour}
		ran, err := c.RunOnce(ctx, request, "2027-01-08", func(*client.Held) error {
			if host == "host-a" {
				return errors.New("the disk is full")
			}
			return nil
		})
		fmt.Printf("%s ran: %t, error: %v\n", host, ran, err)
	}
	// Output:
	// host-a ran: true, error: the disk is full
	// host-b ran: true, error: <nil>
	// host-c ran: false, error: <nil>
}

// Campaign waits until its candidate leads. The leader may act until its context ends.
func Example_election() {
	election := c.Election("scheduler")
	leadership, err := election.Campaign(ctx, client.Candidate{ID: "web-1", Address: "web-1:9000"})
	check(err)

	leader, err := election.Leader(ctx)
	check(err)
	fmt.Println(leader.ID, "leads at", leader.Address)

	check(leadership.Resign())
	fmt.Println("still leading:", leadership.Context().Err() == nil)
	// Output:
	// web-1 leads at web-1:9000
	// still leading: false
}

// With a Limit, the resource is a pool, and each holder gets one of its slots.
func Example_pool() {
	for _, worker := range []string{"worker-A", "worker-B", "worker-C"} {
		held, err := c.Hold(ctx, lease.AcquireRequest{Resource: "encoders", Holder: worker, Limit: 2})
		if errors.Is(err, lease.ErrLeaseHeld) {
			fmt.Println(worker, "finds no free slot")
			continue
		}
		check(err)
		defer held.Close()
		slot, _ := held.Slot()
		fmt.Println(worker, "has slot", slot)
	}
	// Output:
	// worker-A has slot 0
	// worker-B has slot 1
	// worker-C finds no free slot
}

// A reservation keeps a job from being queued twice. The job carries the reservation's token, and replaces that lease.
func Example_reservation() {
	reserve := lease.AcquireRequest{Resource: "exports/42", Holder: "web-1", TTL: 10 * time.Minute}
	reservation, err := c.Acquire(ctx, reserve)
	check(err)
	_, err = c.Acquire(ctx, reserve)
	fmt.Println("already queued:", errors.Is(err, lease.ErrLeaseHeld))

	held, err := c.Hold(ctx, lease.AcquireRequest{Resource: "exports/42", Holder: "worker-A", Replacing: reservation.Token})
	check(err)
	defer held.Close()
	fmt.Println(held.Lease().Holder, "has a new token:", held.Token() > reservation.Token)
	// Output:
	// already queued: true
	// worker-A has a new token: true
}

// A session keeps many leases with one heartbeat, and closing it releases them all.
func Example_session() {
	session, err := c.HoldSession(ctx, lease.CreateSessionRequest{Holder: "indexer"})
	check(err)
	for _, shard := range []string{"shards/a", "shards/b"} {
		_, err := session.Hold(ctx, lease.AcquireRequest{Resource: shard})
		check(err)
	}
	for l, err := range c.List(ctx, "shards/") {
		check(err)
		fmt.Println(l.Holder, "holds", l.Resource)
	}

	check(session.Close())
	_, err = c.Get(ctx, "shards/a")
	fmt.Println("released:", errors.Is(err, lease.ErrNotHeld))
	// Output:
	// indexer holds shards/a
	// indexer holds shards/b
	// released: true
}

// A sequence issues unique, increasing numbers. EnsureSequence makes it continue above the numbers that your data has.
func Example_sequence() {
	check(c.EnsureSequence(ctx, "orders", 1000))
	for _, count := range []int{1, 3} {
		numbers, err := c.Next(ctx, lease.NextRequest{Name: "orders", Count: count})
		check(err)
		fmt.Println(numbers.First, "to", numbers.Last)
	}
	// Output:
	// 1001 to 1001
	// 1002 to 1004
}
