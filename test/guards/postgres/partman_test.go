//go:build !nopartman

package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/fence/postgres"
)

// The build tag "nopartman" is for a server that lacks the extension.
func TestPartmanRetentionRunsUnderMaintenance(t *testing.T) {
	t.Parallel()
	for installer, level := range installers {
		d := owned(t)
		super := d.as("postgres")
		super.ok(`create schema partman; create extension pg_partman schema partman;
			grant all on schema partman to tabowner; grant all on all tables in schema partman to tabowner`)
		kind := "native"
		if d.text("select extversion from pg_extension where extname = 'pg_partman'") >= "5" {
			kind = "range"
		}
		owner := d.as("tabowner")
		owner.ok(`create table events (id text, n bigint not null) partition by range (n);
			select partman.create_parent('public.events', 'n', p_type => '` + kind + `', p_interval => '10');
			update partman.part_config set retention = '15', retention_keep_table = false`)
		d.admin = d.as(installer).conn
		d.install(t, postgres.InstallOptions{
			Table: "events", Resource: "'invoices/' || id", Maintainers: []string{"tabowner"},
		})
		owner.ok(enter(42) + "insert into events values ('A', 1), ('A', 41)")
		owner.ok(maintain + "select partman.run_maintenance()")
		d.want("select concat(to_regclass('events_p0'), to_regclass('events_p80'))", "events_p80")
		d.wantSound(level)
		owner.fails("insert into events_p80 values ('A', 80)", "TF002")
		owner.fails(enter(41), "TF001")
	}
}
