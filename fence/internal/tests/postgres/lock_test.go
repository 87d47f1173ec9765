package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/fence/fencepgx"
	"github.com/highwater/highwater/fence/internal/sealtest"
	"github.com/highwater/highwater/fence/postgres"
)

func TestLockSealsAsAWriter(t *testing.T) {
	t.Parallel()
	name := server.Database(t, "")
	admin := server.Connect(t, "postgres", name)
	const schema = `create role exporter login; create table exports (id text primary key);
		grant update on exports to exporter`
	if _, err := admin.Exec(t.Context(), schema); err != nil {
		t.Fatal(err)
	}
	if _, err := postgres.Install(t.Context(), admin, postgres.InstallOptions{Table: "exports", Resource: "id"}); err != nil {
		t.Fatal(err)
	}
	sealtest.Run(t, target(t, "exporter", name), nil, fencepgx.Guard(admin))
}
