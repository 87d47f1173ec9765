package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

// In the shop, workers own an invoice's status, amount and lines. Everything else happens without a lease.
const shop = `
	create table customers (id serial primary key, name text);
	create table invoices (id serial primary key, status text not null default 'draft', amount numeric(8, 2),
		note text, customer_id int references customers on delete set null);
	create table invoice_lines (id serial primary key, invoice_id int not null references invoices, item text);
	grant select, insert, update, delete, truncate on all tables in schema public to app;
	grant usage on all sequences in schema public to app;
	insert into customers (name) values ('first'), ('second');
	insert into invoices (amount, customer_id) select 10, 1 from generate_series(1, 1000)`

func TestShopWorksAndRejectsLateWrites(t *testing.T) {
	roles(t)
	for name, installer := range map[string]string{"superuser": "postgres", "plain owner": "tabowner"} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(t, "")
			d.exec("alter database " + d.name + " owner to tabowner")
			pooled := server.Bouncer(t, 1, "app", "tabowner")
			owner, app := d.dial(pooled("tabowner", d.name)), d.dial(pooled("app", d.name))
			owner.ok(shop)

			binary, url := testbin.Current(t), pooled(installer, d.name)
			install := []string{"install", url, "--allow-insert", "--maintainer", "tabowner", "--lock-timeout", "30s"}
			fenceCommand(t, binary, append(install,
				"--table", "invoices", "--resource", "'invoices/' || id", "--columns", "status, amount")...)
			fenceCommand(t, binary, append(install,
				"--table", "invoice_lines", "--resource", "'invoices/' || invoice_id")...)

			app.ok(`select fence.enter('invoices/2', 42); delete from invoices where id = 2`)
			shopDay(app)
			for _, change := range []string{
				"update invoices set amount = amount + 1",
				"insert into invoice_lines (invoice_id, item) select id, 'fee' from invoices",
				"alter table invoices alter amount type numeric(14, 4)",
				"alter table invoices add reference uuid default gen_random_uuid()",
				"alter table invoices alter id type bigint; alter table invoice_lines alter invoice_id type bigint",
			} {
				owner.ok("select fence.maintenance('migration'); " + change)
			}
			shopDay(app) // its session has plans for the old types

			server.Restart(t)
			pooled = server.Bouncer(t, 1, "app", "tabowner") // the first one delays reconnecting
			owner, app = d.dial(pooled("tabowner", d.name)), d.dial(pooled("app", d.name))
			shopLateWrites(app)
			shopDay(app)

			owner.ok("select fence.maintenance('reset'); truncate customers restart identity cascade")
			app.fails("insert into invoices (id) values (1)", "TF002")
			url = pooled(installer, d.name)
			wantText(t, fenceCommand(t, binary, "status", url), "level: enforced", "tabowner +reset",
				"exemption: UPDATE .* status, amount", "exemption: INSERT", "exemption: maintenance by tabowner")
			wantText(t, fenceCommand(t, binary, "status", url, "--resource", "invoices/1"),
				"mark: +42", "holder: +worker", "fence.high_water")
		})
	}
}

func shopDay(app *session) {
	app.d.t.Helper()
	for _, sql := range []string{
		`select fence.enter('invoices/1', 42, 'worker');
		 update invoices set status = 'paid', amount = amount + 1 where id = 1;
		 insert into invoice_lines (invoice_id, item) values (1, 'interest')`,
		`with i as (insert into invoices (amount) values (5) returning id)
		 insert into invoice_lines (invoice_id, item) select id, unnest(array['tea', 'cup']) from i`,
		"update invoices set note = 'called twice'",
		"update invoices set id = 1, status = 'paid', amount = amount, note = 'saved by an ORM' where id = 1",
		"insert into customers (name) values ('new'); update invoices set customer_id = lastval() where id = 1",
		"delete from customers",
	} {
		app.ok(sql)
	}
	shopLateWrites(app)
}

func shopLateWrites(app *session) {
	app.d.t.Helper()
	for _, sql := range []string{
		"update invoices set status = 'draft', note = 'saved from an old copy' where id = 1",
		"update invoices set amount = null where id = 1",
		"insert into invoices (id) values (2)",
		"insert into invoices (id) values (1) on conflict (id) do update set status = excluded.status",
		"insert into invoice_lines (invoice_id) values (1)",
		"update invoice_lines set item = 'late' where invoice_id = 1",
		"delete from invoice_lines where invoice_id = 1",
	} {
		app.fails(sql, "TF002")
		app.fails("select fence.enter('invoices/1', 41); "+sql, "TF001")
	}
	app.fails("truncate invoice_lines", "TF005")
	app.fails("select fence.maintenance('late')", "42501")
}
