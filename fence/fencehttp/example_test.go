package fencehttp_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
)

// db is the service's database, in which highwater fence install has guarded the table invoices.
var db *sql.DB

// The handler writes in a transaction, and the database checks the request's token.
func ExampleMiddleware() {
	save := func(w http.ResponseWriter, r *http.Request) {
		err := fence.InTx(r.Context(), db, nil, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(r.Context(), "update invoices set amount = $1 where id = $2", r.FormValue("amount"), r.PathValue("id"))
			return err
		})
		if err != nil {
			fencehttp.Error(w, err)
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /invoices/{id}", save)
	guarded := fencehttp.Middleware(func(r *http.Request) string {
		return strings.TrimPrefix(r.URL.Path, "/") // the lease's name
	}, mux)
	service := httptest.NewServer(guarded) // http.ListenAndServe(addr, guarded)
	defer service.Close()

	for _, number := range []int64{41, 42, 41} {
		err := write(service.URL, number)
		fmt.Println(number, err)
	}
	// This prints
	//
	//	41 <nil>
	//	42 <nil>
	//	41 fence stale token=41 high_water=42 resource=invoices/B-1042
}

// write sends a request with a token. A rejection is returned as an error, and cancels the token's context.
func write(service string, number int64) error {
	// The token comes with the lease: fence.FromLease(grant.Lease).
	ctx := fence.WithToken(context.Background(), fence.Token{Resource: "invoices/B-1042", Number: number, Holder: fmt.Sprint("worker-", number)})
	client := http.Client{Transport: &fencehttp.Transport{}}
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, service+"/invoices/B-1042?amount=107", nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(r)
	if stale, ok := errors.AsType[*fence.StaleTokenError](err); ok {
		return stale
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}
