//go:build slow

package postgres_test

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

func TestCommandsThatWriteRefuseAStandby(t *testing.T) {
	t.Parallel()
	ctx, primary := t.Context(), server.Another(t)
	options := postgres.InstallOptions{Table: "invoices", Resource: "id"}
	d := &database{t, "postgres", primary.Connect(t, "postgres", "postgres")}
	d.exec("create table invoices (id text)")
	d.install(t, options)
	d.exec(enter(41))
	standby := &database{t, d.name, primary.Standby(t).Connect(t, "postgres", d.name)}
	d.exec("alter database postgres set default_transaction_read_only = on")
	readOnly := &database{t, d.name, primary.Connect(t, "postgres", d.name)}
	cluster := clienttest.New(t)
	for kind, d := range map[string]*database{"a standby": standby, "a read-only database": readOnly} {
		errs := map[string]error{"Uninstall": postgres.Uninstall(ctx, d.admin, "invoices", false)}
		_, errs["Install"] = postgres.Install(ctx, d.admin, options)
		_, errs["Raise"] = postgres.Raise(ctx, d.admin, "", 50)
		_, errs["Reset"] = postgres.Reset(ctx, d.admin, fence.Reset{To: 1, Authority: "a cluster"})
		_, errs["Prune"] = postgres.Prune(ctx, d.admin, fence.Prune{Cluster: cluster, DryRun: true})
		probe, err := postgres.Probe(ctx, d.admin.Config())
		testkit.Must(t, err)
		errs["Prober.Write"] = probe.Write(ctx, "insert", "fence-verify/1", "x")
		probe.Close()
		for call, err := range errs {
			if !errors.Is(err, postgres.ErrReadOnly) {
				t.Errorf("%s on %s: %v, want ErrReadOnly", call, kind, err)
			}
		}
	}
	if s := standby.status(); s.Highest != 41 || !finds(s.Inspection, fence.Note, "server", "is a standby") {
		t.Errorf("Status on a standby = %+v, want the mark 41 and a note", s)
	}
}
