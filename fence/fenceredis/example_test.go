package fenceredis_test

import (
	"context"
	"errors"
	"fmt"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
)

// rdb is a client of a server where highwater fence install was run.
var rdb *goredis.Client

const resource = "invoices/B-1042"

func Example() {
	// The token comes with the lease: fence.FromLease(grant.Lease).
	late := fence.WithToken(context.Background(), fence.Token{Resource: resource, Number: 41, Holder: "worker-a"})
	ctx := fence.WithToken(context.Background(), fence.Token{Resource: resource, Number: 42, Holder: "worker-b"})
	if err := fenceredis.Seal(ctx, rdb); err != nil { // before the first read
		panic(err)
	}
	key := fenceredis.Key(resource, "amount")
	if err := fenceredis.Exec(ctx, rdb, resource, key, "SET", "107").Err(); err != nil {
		panic(err)
	}
	if err := fenceredis.Exec(late, rdb, resource, key, "SET", "105").Err(); !errors.Is(err, fence.ErrFenced) {
		panic(fmt.Sprint("a late write was accepted: ", err))
	}
}
