package sqlite_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
)

// In the shop, workers own the status, amount and lines of an invoice, and other code owns the rest.
const (
	invoiceColumns = `(id integer primary key autoincrement, status text collate nocase default 'draft', amount int,
		note text, customer_id int references customers on delete set null)`
	shopSchema = `create table customers (id integer primary key);
		create table invoices ` + invoiceColumns + `;
		create table invoice_lines (id integer primary key, invoice_id int references invoices);
		insert into customers values (1), (2);`
	newInvoice = `insert into invoices (amount, customer_id) values (100, 1);
		insert into invoice_lines (invoice_id) values (last_insert_rowid()); `
	maintain   = "insert into fence_maintenance (role, reason) values ('ops', 'backfill'); "
	maintained = "delete from fence_maintenance; commit"
	bulkFix    = "update invoices set amount = amount + 1; "
)

func shopInvoices() sqlite.InstallOptions {
	return sqlite.InstallOptions{Table: "invoices", Resource: "'invoices/' || id", Exemptions: &sqlite.Exemptions{
		Columns: []string{"status", "Amount"}, AllowInsert: true, Maintainers: []string{"ops"},
	}}
}

func newShop(t *testing.T) *database {
	t.Helper()
	d := open(t, place(t, nil))
	d.ok("pragma journal_mode = wal; " + shopSchema)
	d.install(shopInvoices())
	d.install(sqlite.InstallOptions{Table: "invoice_lines", Resource: "'invoices/' || invoice_id",
		Exemptions: &sqlite.Exemptions{AllowInsert: true, Maintainers: []string{"ops", "clerk"}}})
	return d
}

func (d *database) enforced() {
	d.t.Helper()
	if r := d.verify(); r.Level != fence.LevelWhilePrivileges {
		d.t.Errorf("level %q, findings %v", r.Level, r.Findings)
	}
}

// migration is the SQL that installs a guard inside an open transaction.
func migration(t testing.TB, o sqlite.InstallOptions) string {
	t.Helper()
	o.NoTransaction = true
	script, err := sqlite.Plan(o)
	testkit.Must(t, err)
	return script
}
