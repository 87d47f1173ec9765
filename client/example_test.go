package client_test

import (
	"context"
	"database/sql"
	"log"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

var db *sql.DB // a PostgreSQL database with a guard on invoices

func Example() {
	c, err := client.New(client.Config{Endpoints: []string{"http://n1:8400", "http://n2:8400", "http://n3:8400"}})
	if err != nil {
		log.Fatal(err)
	}
	held, err := c.Hold(context.Background(), lease.AcquireRequest{
		Resource: "invoices/B-1042", Holder: "worker-7", TTL: 5 * time.Second, Wait: time.Minute,
		Seal: fence.Guard(db), // from here on, the previous holder cannot write
	})
	if err != nil {
		log.Fatal(err)
	}
	defer held.Close()

	err = fence.InTx(held.Context(), db, nil, func(tx *sql.Tx) error {
		_, err := tx.Exec("update invoices set amount = 107 where id = 'B-1042'")
		return err
	})
	if err != nil {
		log.Print(err)
	}
}

func ExampleElection_Campaign() {
	c, err := client.New(client.Config{Endpoints: []string{"http://highwater:8400"}})
	if err != nil {
		log.Fatal(err)
	}
	me := client.Candidate{ID: "web-1", Address: "web-1:9000", Seal: fence.Guard(db)}
	leadership, err := c.Election("scheduler").Campaign(context.Background(), me)
	if err != nil {
		log.Fatal(err)
	}
	defer leadership.Resign()

	log.Print("leading with token ", leadership.Token())
	<-leadership.Context().Done()
	log.Print("no longer leading: ", context.Cause(leadership.Context()))
}
