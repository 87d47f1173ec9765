// Invoice-worker shows a fencing token stopping a late write. Two workers bill invoice B-1042: the first stalls, the
// cluster's leader stops, the second takes over, and the database rejects the first one's write. On PostgreSQL,
// a third then stalls inside its transaction, and a fourth evicts it.
//
//	go run ./examples/invoice-worker
//	go run ./examples/invoice-worker --database postgres://localhost/scratch
//
// worker.go is the application code. The other files run a cluster and stage the faults.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
)

func main() {
	log.SetFlags(0)
	url := flag.String("database", "", "postgres:// `URL` of an empty database (default: a temporary SQLite file)")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *url, log.New(os.Stdout, "", 0)); err != nil {
		log.Fatal("invoice-worker: ", err)
	}
}

func run(ctx context.Context, url string, out *log.Logger) (err error) {
	dir, err := os.MkdirTemp("", "invoice-worker")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	db, err := openDatabase(ctx, url, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.close()) }()
	nodes, err := startCluster(ctx, dir)
	if err != nil {
		return err
	}
	defer nodes.stop()
	out.Print("three nodes are up; invoice B-1042 has amount 100")

	// Worker A stalls at the worst moment: after its last check of the lease, with its write on the way.
	var network stallingTransport
	stalledTx := func(held context.Context, write func(*sql.Tx) error) error {
		out.Printf("worker-A holds the lease with token %d, and stalls", fence.Tokens(held)[0].Number)
		network.stalled.Store(true)
		err := takeOver(ctx, nodes, db, out)
		network.stalled.Store(false)
		if err != nil {
			return err
		}
		out.Print("worker-A's write of 105 finally reaches the database")
		// Ignore the lease's cancellation, to act like a write that was already on its way when the lease ended.
		return db.inTx(context.WithoutCancel(held), write)
	}
	c, err := client.New(client.Config{Endpoints: nodes.endpoints(), HTTP: &http.Client{Transport: &network}})
	if err != nil {
		return err
	}
	switch err := bill(ctx, c, stalledTx, "worker-A", 105); {
	case err == nil:
		return errors.New("the late write was accepted")
	case !errors.Is(err, fence.ErrFenced):
		return err
	default:
		out.Print("the database rejects it: ", err)
	}

	if err := showAmount(ctx, db, out); err != nil || !db.evicts {
		return err
	}
	return stallInTransaction(ctx, nodes, db, out)
}

func showAmount(ctx context.Context, db *database, out *log.Logger) error {
	var amount int
	if err := db.QueryRowContext(ctx, "SELECT amount FROM invoices").Scan(&amount); err != nil {
		return err
	}
	out.Printf("invoice B-1042 has amount %d", amount)
	return nil
}

// takeOver stops the cluster's leader and lets worker B take the lease, while worker A is stalled.
func takeOver(ctx context.Context, nodes nodes, db *database, out *log.Logger) error {
	leader, err := nodes.leader(ctx)
	if err != nil {
		return err
	}
	leader.stop()
	out.Print("the cluster's leader stops")
	return succeed(ctx, nodes, db, out, "worker-B", 107)
}

// succeed runs the next worker, which waits for the stalled worker's lease to expire and then writes amount.
func succeed(ctx context.Context, nodes nodes, db *database, out *log.Logger, worker string, amount int) error {
	c, err := client.New(client.Config{Endpoints: nodes.endpoints()})
	if err != nil {
		return err
	}
	out.Printf("%s waits for the lease to expire", worker)
	narratedTx := func(held context.Context, write func(*sql.Tx) error) error {
		out.Printf("%s holds the lease with token %d, and writes %d", worker, fence.Tokens(held)[0].Number, amount)
		return db.inTx(held, write)
	}
	return bill(ctx, c, narratedTx, worker, amount)
}

// stallingTransport keeps a stalled worker's renewals from reaching the cluster.
type stallingTransport struct{ stalled atomic.Bool }

func (t *stallingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.stalled.Load() {
		return nil, errors.New("the worker is stalled")
	}
	return http.DefaultTransport.RoundTrip(r)
}
