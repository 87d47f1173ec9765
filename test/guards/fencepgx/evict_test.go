package fencepgx_test

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencepgx"
	"github.com/highwater/highwater/fence/postgres"
)

func TestEvictionIsReportedWithOneConnection(t *testing.T) {
	name := server.Database(t, "")
	first, second := server.Connect(t, "postgres", name), server.Connect(t, "postgres", name)
	if _, err := first.Exec(t.Context(), "create table jobs (id text)"); err != nil {
		t.Fatal(err)
	}
	if _, err := postgres.Install(t.Context(), first, postgres.InstallOptions{Table: "jobs", Resource: "id"}); err != nil {
		t.Fatal(err)
	}
	older := fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 41})
	err := fencepgx.InTx(older, first, pgx.TxOptions{}, func(tx pgx.Tx) error {
		if err := fencepgx.Seal(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 42}), second); err != nil {
			t.Fatal(err)
		}
		_, err := tx.Exec(older, "insert into jobs values ('a')")
		return err
	})
	var evicted *fence.EvictedError
	if !errors.As(err, &evicted) || evicted.Resource != "a" || evicted.Token != 41 || evicted.InDoubt {
		t.Error(err)
	}
}
