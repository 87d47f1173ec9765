package postgres_test

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

func (d *database) probe(role string) *postgres.Prober {
	d.t.Helper()
	p, err := postgres.Probe(context.Background(), d.config(role))
	testkit.Must(d.t, err)
	return p
}

func (d *database) config(role string) *pgx.ConnConfig {
	d.t.Helper()
	config, err := pgx.ParseConfig(server.URL(d.t, role, d.name))
	testkit.Must(d.t, err)
	return config
}

// few writes on only some of the paths, for tests in which the others would find nothing more.
type few struct {
	*postgres.Prober
	paths []string
}

func (f few) Paths() []string { return f.paths }
