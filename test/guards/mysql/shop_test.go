package mysql_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
)

// shop is an application in which workers own the status, amount and lines of an invoice, and other code
// owns the rest. The account ops maintains both tables through a role.
type shop struct {
	*database
	ops             string
	invoices, lines mysql.InstallOptions
}

const shopSchema = `CREATE TABLE customers (id INT PRIMARY KEY);
	CREATE TABLE invoices (id INT AUTO_INCREMENT PRIMARY KEY, status VARCHAR(9) DEFAULT 'draft', amount INT,
		note TEXT, customer_id INT, FOREIGN KEY (customer_id) REFERENCES customers (id) ON DELETE SET NULL);
	CREATE TABLE invoice_lines (id INT AUTO_INCREMENT PRIMARY KEY, invoice_id INT NOT NULL);
	INSERT INTO customers VALUES (1), (2)`

func newShop(t *testing.T) shop {
	t.Helper()
	d := emptyOn(t, server)
	d.exec(shopSchema)
	s := shop{d, "ops_" + d.name, d.options("invoices", "id"), d.options("invoice_lines", "invoice_id")}
	d.account(s.ops, "SELECT, INSERT, UPDATE, DELETE")
	role := "role_" + d.name
	d.role(role, s.ops)
	s.invoices.Columns = []string{"status", "Amount"}
	for _, o := range []*mysql.InstallOptions{&s.invoices, &s.lines} {
		o.AllowInsert, o.Maintainers, o.LockTimeout = true, []string{role}, long
		d.install(*o)
		t.Cleanup(func() { d.uninstallTable(o.Table) })
	}
	return s
}

// role creates a role, and makes it an account's default.
func (d *database) role(role, account string) {
	d.t.Helper()
	d.exec(fmt.Sprintf(`CREATE ROLE %s; GRANT %[1]s TO %s@localhost;
		SET DEFAULT ROLE %[1]s /*M! FOR */ /*!80000 TO */ %[2]s@localhost`, role, account))
}

const (
	newInvoice = `INSERT INTO invoices (amount, customer_id) VALUES (100, 1);
		INSERT INTO invoice_lines (invoice_id) VALUES (LAST_INSERT_ID()), (LAST_INSERT_ID()); `
	maintain = "CALL fence.maintenance('backfill'); "
	bulkFix  = "UPDATE invoices SET amount = amount + 1; "
)

func TestExemptionsAreReportedAndOutlastTruncate(t *testing.T) {
	d := newShop(t)
	d.wantLevel(fence.LevelEnforced)
	for _, text := range []string{"only to change status, Amount", "an INSERT needs no token", "role_" + d.name} {
		d.wantFinding(fence.Note, d.name+".invoices", text)
	}
	d.as(d.app).ok(newInvoice + begin + d.enter(42, "1") + "COMMIT")
	// TRUNCATE keeps the marks but restarts the ids, so a generated id can name a claimed resource.
	d.exec("TRUNCATE invoice_lines; TRUNCATE invoices")
	d.as(d.app).fails("TF002", d.name+"/1", newInvoice)
	d.want("SELECT COUNT(*) FROM invoices", "0")
}
