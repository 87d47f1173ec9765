package postgres_test

import (
	"context"
	"sync"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

func TestConcurrentFirstInstallsSucceed(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	var group sync.WaitGroup
	for _, g := range guards {
		conn := d.as("postgres").conn
		group.Go(func() {
			if _, err := postgres.Install(context.Background(), conn, g); err != nil {
				t.Errorf("%s: %v", g.Table, err)
			}
		})
	}
	group.Wait()
	d.wantSound(fence.LevelEnforced)
}

func TestInstallRetriesIfAnotherHasJustCreatedTheSchema(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec(`create function pause() returns event_trigger language plpgsql as $$ begin lock table public.plain; end $$;
		create event trigger pause on ddl_command_start when tag in ('CREATE SCHEMA') execute function pause()`)
	overtakeInstall(d.as("postgres"), d.as("postgres"), "lock table plain")
}

func TestInstallRetriesIfAnotherHasJustCreatedTheRole(t *testing.T) {
	t.Parallel()
	empty := server.Another(t) // the shared server has the role already
	d := &database{t, "postgres", empty.Connect(t, "postgres", "postgres")}
	d.exec("create role app; create role tabowner; grant create on schema public to tabowner; " + demo)
	slow, fast := &session{d, empty.Connect(t, "postgres", d.name)}, &session{d, empty.Connect(t, "postgres", d.name)}
	overtakeInstall(slow, fast, "lock table pg_authid in share mode")
}

// overtakeInstall checks that two first installations both succeed. The statement lock must block the slow one after it
// has found an object missing, and before it creates that object. The fast one commits in between.
func overtakeInstall(slow, fast *session, lock string) {
	d, o := slow.d, guards[1]
	d.t.Helper()
	o.NoTransaction = true
	script, err := postgres.Plan(o)
	testkit.Must(d.t, err)
	fast.ok("begin; " + lock)
	install := &running{slow, "Install", make(chan error, 1)}
	go func() {
		_, err := postgres.Install(d.t.Context(), slow.conn, guards[0])
		install.err <- err
	}()
	install.blocked()
	fast.ok(script + "commit")
	install.ok()
	d.want("select string_agg(relname, ' ' order by relname) from fence.protected", "public.invoices public.lines")
	d.wantSound(fence.LevelEnforced)
}
