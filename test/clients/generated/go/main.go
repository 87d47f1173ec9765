// This program runs the scenario of generated_test.go with a client from oapi-codegen.
package main

//go:generate go tool oapi-codegen -generate types,client -package main -o api.go openapi.yaml

import (
	"context"
	"fmt"
	"log"
	"os"
)

func main() {
	ctx, name := context.Background(), os.Args[2]
	c := must(NewClientWithResponses(os.Args[1]))

	key := &AcquireParams{IdempotencyKey: new("go")}
	lease := must(c.AcquireWithResponse(ctx, name, key, Acquire{Holder: "A", TtlMs: new(int64(60_000))})).JSON201
	fmt.Println("acquired", lease.Resource)
	held := must(c.AcquireWithResponse(ctx, name, nil, Acquire{Holder: "B"})).ApplicationproblemJSON409
	fmt.Println("refused", held.Type, *held.Holder)
	renewed := must(c.RenewWithResponse(ctx, name, nil, Renew{Token: lease.Token})).JSON200
	fmt.Println("renewed", renewed.Token == lease.Token)
	fmt.Println("released", *must(c.ReleaseWithResponse(ctx, name, &ReleaseParams{Token: &lease.Token})).JSON200.Released)

	brief := must(c.AcquireWithResponse(ctx, name, nil, Acquire{Holder: "A", TtlMs: new(int64(1000))})).JSON201
	next := must(c.AcquireWithResponse(ctx, name, nil, Acquire{Holder: "B", WaitMs: new(int64(30_000))})).JSON201
	fmt.Println("waited", next.Token > brief.Token)

	session := must(c.CreateSessionWithResponse(ctx, nil, CreateSession{Holder: "A"})).JSON201.Session
	must(c.AcquireWithResponse(ctx, name+"/part", nil, Acquire{Holder: "A", Session: &session}))
	fmt.Println("session", must(c.RenewSessionWithResponse(ctx, session, nil, RenewSession{})).JSON200.Leases[0].Resource)
	fmt.Println("ended", must(c.EndSessionWithResponse(ctx, session, nil)).JSON200.Ended)

	values := must(c.NextWithResponse(ctx, name, nil, Next{Count: new(int64(3))})).JSON200
	fmt.Println("values", values.Last-values.First+1)

	batch := Batch{Operations: []Operation{
		{Op: "release", Resource: &name, Token: &next.Token}, {Op: "renew", Resource: &name, Token: &next.Token},
	}}
	results := must(c.BatchWithResponse(ctx, nil, batch)).JSON200.Results
	fmt.Println("batch", results[0].Status, *results[1].Type)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
