package s3_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/minio/minio-go/v7"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/s3"
)

// client is the result of minio.New.
var client *minio.Client

func Example() {
	store := s3.New(client, "billing", "guarded") // after highwater fence install s3://billing/guarded
	// The token comes with the lease: fence.FromLease(grant.Lease).
	late := fence.WithToken(context.Background(), fence.Token{Resource: "invoices/B-1042", Number: 41, Holder: "worker-a"})
	ctx := fence.WithToken(context.Background(), fence.Token{Resource: "invoices/B-1042", Number: 42, Holder: "worker-b"})
	if err := store.Seal(ctx); err != nil {
		panic(err)
	}
	if err := store.Write(ctx, "invoices/B-1042", []byte("107")); err != nil {
		panic(err)
	}
	if err := store.Write(late, "invoices/B-1042", []byte("105")); !errors.Is(err, fence.ErrFenced) {
		panic(fmt.Sprint("a late write was accepted: ", err))
	}
}
