package contract

import (
	"fmt"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// Shop is an application in which workers own the status, amount and lines of an invoice, and other code owns the rest.
type Shop struct {
	// Schema creates the tables invoices (id, status, amount, note, customer_id) and invoice_lines (id, invoice_id) with
	// generated ids, and the customers 1 and 2. Deleting a customer sets customer_id to null.
	Schema string
	// NewInvoice inserts an invoice of customer 1, and at least one line for its generated id.
	NewInvoice string
	// Migrate widens the types of the guarded columns, and adds the text column invoices.reference.
	Migrate string
	// Late are the dialect's own ways to change the guarded data of invoice 1 or 3.
	Late []string
}

const bulkFix = "UPDATE invoices SET amount = amount + 1; "

// createShop creates the tables and guards them, with all three exemptions.
func (g *guard) createShop(mode fence.Mode) {
	g.t.Helper()
	g.admin(g.Shop.Schema)
	for _, o := range []fence.TableOptions{
		{Table: "invoices", Resource: "'invoices/' || id", Columns: []string{"status", "Amount"}, Mode: mode},
		{Table: "invoice_lines", Resource: "'invoices/' || invoice_id"},
	} {
		o.AllowInsert, o.Maintainers = true, []string{g.Account}
		g.install(o)
	}
}

func exemptionsLetOtherCodeShareTheTables(g *guard) {
	g.createShop(fence.Enforce)
	paid, deleted := g.invoice(), g.invoice()
	const countLines = "SELECT COUNT(*) FROM invoice_lines WHERE invoice_id = 1"
	g.ok(g.Shop.NewInvoice)
	g.ok(g.tx(g.Shop.NewInvoice))
	g.want(paid.mark(), "")
	lines := g.text("SELECT COUNT(*) + 1 FROM invoice_lines WHERE invoice_id = 1")
	g.ok(g.tx(paid.claim(42) + deleted.claim(42) + `UPDATE invoices SET status = 'paid' WHERE id = 1;
		INSERT INTO invoice_lines (invoice_id) VALUES (1);
		DELETE FROM invoice_lines WHERE invoice_id = 2; DELETE FROM invoices WHERE id = 2; `))
	day := func() {
		g.t.Helper()
		g.ok(g.Shop.NewInvoice + `UPDATE invoices SET id = 1, status = 'paid', note = 'saved by an ORM' WHERE id = 1;
			UPDATE invoices SET customer_id = 2; DELETE FROM customers WHERE id = 2; INSERT INTO customers VALUES (2)`)
		g.ok(fmt.Sprintf(g.Maintenance, bulkFix))
		g.ok(g.tx(paid.claim(42) + paid.set(7)))
		g.ok(paid.set("'7'")) // changes nothing
		g.fails(g.tx(paid.claim(41)), paid.stale(41, 42))
		for _, late := range append([]string{
			"UPDATE invoices SET status = 'draft', note = 'outdated' WHERE id = 1",
			"UPDATE invoices SET status = 'PAID' WHERE id = 1",
			"UPDATE invoices SET status = 'paid ' WHERE id = 1",
			"UPDATE invoices SET id = 99 WHERE id = 1",
			"DELETE FROM invoices WHERE id = 1",
			"DELETE FROM invoices WHERE id = 3", // never claimed
			"INSERT INTO invoices (id) VALUES (2)",
			"INSERT INTO invoice_lines (invoice_id) VALUES (1)",
		}, g.Shop.Late...) {
			g.fails(late, noToken)
		}
		g.want("SELECT status, amount, note, customer_id FROM invoices WHERE id = 1", "paid 7 saved by an ORM")
		g.want(countLines, lines)
		g.want("SELECT COUNT(*) FROM "+g.Schema+"high_water", 2)
		g.wantSound()
	}
	day()
	g.admin(g.Shop.Migrate)
	// The administrator's driver has prepared queries for the old types. The writer keeps its sessions.
	reconnect(g.Admin)
	g.ok("UPDATE invoices SET reference = 'r'; INSERT INTO invoices (id) VALUES (5000000000)")
	day()
	g.restart(g.Restarts[len(g.Restarts)-1])
	day()
	g.ok(fmt.Sprintf(g.Maintenance, "DELETE FROM invoice_lines; DELETE FROM invoices; "))
	g.want(paid.mark(), "42 h42")
}

func exemptWritesAreNotCountedInReportMode(g *guard) {
	g.createShop(fence.Report)
	g.ok(g.Shop.NewInvoice + "UPDATE invoices SET note = 'x'")
	g.ok(fmt.Sprintf(g.Maintenance, bulkFix))
	g.ok(g.tx(invoice{g, "9"}.claim(1)))
	g.wantCounted(0)
	g.ok(bulkFix)
	g.wantCounted(g.CountsPerUpdate)
	g.ok("INSERT INTO invoices (id) VALUES (9)")
	g.wantCounted(g.CountsPerUpdate + 1)
}

func exemptionsPassTheConformanceCheck(g *guard) {
	g.createShop(fence.Enforce)
	p := g.Probe(1)
	guardtest.WantConformance(g.t, p, guardtest.NewAuthority(), conform.Options{Resource: conform.ProbeResource}, 57, 58, 59)
	g.must("Close", p.Close())
	g.want("SELECT COUNT(*) FROM "+g.Schema+"maintenance_log", 0)
	g.want(g.ProbeObjects, 0)
	g.wantSound()
}
