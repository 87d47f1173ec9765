package orms

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/pressly/goose/v3"
	migrate "github.com/rubenv/sql-migrate"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

// tools apply a migration whose only step is script, with the given line ending.
var tools = map[string]func(db *sql.DB, script, newline string) error{
	"sql-migrate": func(db *sql.DB, script, newline string) error {
		file := "-- +migrate Up\n-- +migrate StatementBegin\n" + script + "-- +migrate StatementEnd\n"
		m, err := migrate.ParseMigration("1_guard.sql", strings.NewReader(strings.ReplaceAll(file, "\n", newline)))
		if err == nil {
			_, err = migrate.Exec(db, "postgres", migrate.MemoryMigrationSource{Migrations: []*migrate.Migration{m}}, migrate.Up)
		}
		return err
	},
	"goose": func(db *sql.DB, script, newline string) error {
		file := "-- +goose Up\n-- +goose StatementBegin\n" + script + "-- +goose StatementEnd\n"
		files := fstest.MapFS{"1_guard.sql": {Data: []byte(strings.ReplaceAll(file, "\n", newline))}}
		p, err := goose.NewProvider(goose.DialectPostgres, db, files)
		if err == nil {
			_, err = p.Up(context.Background())
		}
		return err
	},
}

func TestMigrationToolsInstallAnEnforcedGuard(t *testing.T) {
	script, err := postgres.Plan(postgres.InstallOptions{Table: "invoices", Resource: resource, NoTransaction: true})
	must(t, err)
	for name, apply := range tools {
		for _, newline := range []string{"\n", "\r\n"} {
			db, admin := unguardedPostgres(t)
			must(t, apply(db, script, newline))
			if r, err := postgres.Verify(t.Context(), admin); err != nil || r.Level != fence.LevelEnforced {
				t.Errorf("%s, %q: %v, %v", name, newline, r.Findings, err)
			}
			if _, err := db.Exec("DELETE FROM invoices"); !errors.Is(fence.Translate(err), fence.ErrNoToken) {
				t.Errorf("%s, %q: a write without a token: %v", name, newline, err)
			}
		}
	}
}
