//go:build slow

package postgres_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestCommandsShowEvictionsAndBlockers(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	binary, url := testbin.Current(t), target(t, "postgres", d.name)
	install := []string{"install", url, "--table=invoices", "--resource='invoices/' || id"}
	fenceCommand(t, binary, install...)
	old := d.stall(enter(41))
	fenceCommand(t, binary, "raise", url, "--resource=invoices/A", "--to=42")
	old.wantEnded("41")
	wantText(t, fenceCommand(t, binary, "status", url), "eviction: on; sessions evicted: 1")

	fenceCommand(t, binary, append(install, "--no-evict")...)
	old = d.stall(enter(42))
	d.app().fails(enter(43), "55P03")
	wantText(t, fenceCommand(t, binary, "status", url), "eviction: off",
		`app +invoices/A .*SELECT pg_terminate_backend\(`+itoa(old.conn.PgConn().PID()))
	old.ok("commit")
}

func TestBlockerThatCannotBeEvictedIsNamed(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"another role", "prepared", "no-evict"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			d := evicting(t, "postgres", 2100*time.Millisecond)
			d.exec(enter(41))
			old, role := d.app(), "app"
			switch kind {
			case "another role":
				old, role = d.as("tabowner"), "tabowner"
			case "no-evict": // of any table
				d.install(t, postgres.InstallOptions{Table: "lines", Resource: "invoice", NoEvict: true})
			}
			old.ok("begin; " + enter(41) + set(41))
			end := "SELECT pg_terminate_backend(" + itoa(old.conn.PgConn().PID()) + ")"
			if kind == "prepared" {
				old.ok("prepare transaction 'it''s " + d.name + "'")
				end = "ROLLBACK PREPARED 'it''s " + d.name + "'"
			}
			successor := d.app()
			e := successor.fails(enter(42), "55P03")
			var busy *fence.BusyError
			if !errors.As(fence.Translate(e), &busy) || busy.Resource != "invoices/A" || !strings.Contains(e.Hint, end) {
				t.Errorf("%v, hint %q", fence.Translate(e), e.Hint)
			}
			s := d.status()
			if s.Evictions != 0 || s.Evict == (kind == "no-evict") || !slices.ContainsFunc(s.Blockers,
				func(b fence.Blocker) bool { return b.End == end && b.Role == role && b.Resource == "invoices/A" }) {
				t.Errorf("evict %v, %d evictions, blockers %+v", s.Evict, s.Evictions, s.Blockers)
			}
			d.as(role).ok(end)
			d.until("select count(*)::text from pg_locks where locktype = 'advisory' and database = "+
				"(select oid from pg_database where datname = current_database())", "0")
			successor.ok(enter(42) + set(42))
		})
	}
}
