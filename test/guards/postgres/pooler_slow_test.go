//go:build slow

package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestCommandsWorkThroughAPooler(t *testing.T) {
	t.Parallel()
	d := owned(t)
	monitor := "monitor_" + d.name
	d.as("postgres").ok("create role " + monitor + " login in role pg_monitor")
	pooled := server.Bouncer(t, 4, "tabowner", monitor)
	d.admin = d.dial(pooled("tabowner", d.name)).conn
	d.install(t, shared("invoices", "amount"))
	for range 2 {
		conn := d.dial(pooled(monitor, d.name) + "&fence.trust=tabowner").conn
		if _, err := postgres.Status(t.Context(), conn); err != nil {
			t.Error(err)
		}
	}

	p, err := postgres.Probe(t.Context(), d.admin.Config())
	testkit.Must(t, err)
	paths := few{p, []string{"insert", "copy", "prepared statement"}}
	guardtest.WantConformance(t, paths, new(guardtest.Authority), conform.Options{Resource: conform.ProbeResource}, 57, 58, 59)
	testkit.Must(t, p.Close())
	d.want("select count(*)::text from fence.maintenance_log", "0")
	d.want("select pg_try_advisory_xact_lock(1717921379, -2)::text", "true")
}
