package sqlite_test

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
)

func TestExemptColumnsSurviveSchemaChanges(t *testing.T) {
	t.Parallel()
	d := newShop(t)
	d.ok(newInvoice + `create trigger later after update of note on invoices when new.note = 'void'
		begin update invoices set amount = 0 where id = new.id; end`)
	d.fails("update invoices set note = 'void'", "TF002")
	d.fails("alter table invoices drop column status", "no such column")
	d.ok("alter table invoices rename column status to state; update invoices set note = 'x'")
	d.fails("update invoices set state = 'paid'", "TF002")

	for _, alter := range []string{"select 1", "alter table invoices add status as (state)"} {
		d.ok(alter)
		_, err := sqlite.Install(t.Context(), d.db, shopInvoices())
		wantText(t, "install", err, `columns: column "status" of invoices is missing or generated`)
		d.fails(begin+migration(t, shopInvoices()), "the guarded columns exist")
	}

	d.install(guards[0]) // exemptions are not inherited
	d.enforced()
	for _, script := range []string{"update invoices set note = 'y'", newInvoice, begin + maintain + bulkFix} {
		d.fails(script, "TF002")
	}
	for i, table := range []string{"invoices", "invoice_lines"} {
		testkit.Must(t, sqlite.Uninstall(t.Context(), d.db, table, i == 1))
	}
	d.want("select count(*) from sqlite_schema where name like 'fence%'", "0")
}

func TestExemptUpdateCannotChangeTheResourceName(t *testing.T) {
	t.Parallel()
	d := open(t, place(t, nil))
	d.ok(`create table t (n int, "o""dd" text collate nocase, data text, [end] int, status text, note text);
		insert into t values (1, 'a', '{"id":1}', 5, '', '')`)
	for _, c := range []struct{ resource, keeps, changes string }{
		{`"o""dd"`, "n = 1", `"o""dd" = 'A'`},
		{"data ->> '$.id' -- note", `data = '{"id":1,"x":2}'`, `data = '{"id":2}'`},
		{"cast(n as unsigned big int) || x'41' || `end` collate binary || 1e3", "note = 'a'", "[end] = 6"},
		{"case when n = '1' and not data is not null or n not in ('1') then [end] else 0 end", "note = 'b'", "n = 2"},
		{"'all'", "n = 3", "status = 'x'"},
	} {
		d.install(sqlite.InstallOptions{Table: "t", Resource: c.resource,
			Exemptions: &sqlite.Exemptions{Columns: []string{"status"}}})
		d.ok("update t set " + c.keeps)
		d.fails("update t set "+c.changes, "TF002")
	}
}

func TestExemptInsertCannotOvertakeTheFirstClaim(t *testing.T) {
	t.Parallel()
	d := newShop(t)
	reader, err := d.db.Conn(t.Context())
	testkit.Must(t, err)
	defer reader.Close()
	if _, err := reader.ExecContext(t.Context(), "begin; select * from fence_high_water"); err != nil {
		t.Fatal(err)
	}
	d.ok(begin + claim("1", "1") + end)
	_, err = reader.ExecContext(t.Context(), newInvoice)
	wantText(t, "in the older snapshot", err, "database is locked")
	_, err = reader.ExecContext(t.Context(), "rollback; "+newInvoice)
	wantText(t, "retried", err, "TF002")
}

func TestExemptWritesNeedRecursiveTriggers(t *testing.T) {
	t.Parallel()
	d := newShop(t)
	d.ok(newInvoice)
	for _, w := range writers {
		t.Run(w.name, func(t *testing.T) {
			const unchecked = "pragma recursive_triggers = off; replace into invoice_lines values (1, 3)"
			wantText(t, unchecked, w.run(&database{t, d.file, d.db}, unchecked), "recursive_triggers must be ON")
		})
	}
	o := shopInvoices()
	o.Mode = fence.Report
	d.install(o)
	d.ok("pragma recursive_triggers = off; update invoices set note = 'y'")
	d.want("select counted from fence_report", "1")
}

func TestMaintenanceIsLimitedAndRecorded(t *testing.T) {
	t.Parallel()
	d := newShop(t)
	d.ok(newInvoice + begin + claim("42", "1") + end)
	as := func(role string) string { return begin + strings.Replace(maintain, "ops", role, 1) }
	d.fails(as("app"), "not a maintainer")
	d.fails(as("clerk")+bulkFix, "TF002") // it maintains only the lines
	d.fails(begin+strings.Replace(maintain, "backfill", " ", 1), "TF004")
	d.fails(as("ops")+"update fence_high_water set token = 1", "TF006")
	d.fails(as("ops")+bulkFix+"commit", "FOREIGN KEY")
	d.fails(maintain, "FOREIGN KEY")
	d.fails("pragma foreign_keys = off; "+maintain, "foreign_keys must be ON")
	d.ok(as("ops") + bulkFix + maintained)
	d.fails(bulkFix, "TF002")
	d.want("select amount from invoices", "101")

	s, err := sqlite.Status(t.Context(), d.db)
	if err != nil || len(s.Maintenance) != 1 {
		t.Fatalf("log %+v, %v", s.Maintenance, err)
	}
	if m := s.Maintenance[0]; m.Role != "ops" || m.Reason != "backfill" || time.Since(m.At).Abs() > time.Hour {
		t.Errorf("entry %+v", m)
	}
	d.ok("pragma foreign_keys = off; drop trigger fence_insert_maintenance; " + maintain)
	d.broken("fence_insert_maintenance", "missing")
	d.broken("fence_maintenance", "left open")
}
