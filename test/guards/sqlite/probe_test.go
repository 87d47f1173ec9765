package sqlite_test

import (
	"context"
	"testing"

	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func (d *database) probe() *sqlite.Prober {
	d.t.Helper()
	p, err := sqlite.Probe(context.Background(), d.file)
	testkit.Must(d.t, err)
	return p
}

// few limits a target to some paths, because SQLite is ten times slower under the race detector.
type few struct {
	*sqlite.Prober
	paths []string
}

func (f few) Paths() []string { return f.paths }

// The write paths do not depend on the journal mode, so two suffice.
func TestConformanceWithARollbackJournal(t *testing.T) {
	t.Parallel()
	c := guarded(t, "delete").contract()
	p := c.Probe(2)
	defer p.Close()
	restart := func(context.Context) error { c.Restarts[0](t); return nil }
	guardtest.WantConformance(t, p, guardtest.NewAuthority(), conform.Options{Resource: "verify", Restart: restart})
}

// The paths are SQL that the check runs, and the sqlite3 command.
func TestConformanceOfUsersPaths(t *testing.T) {
	testkit.Requires(t, "sqlite3")
	d := guarded(t, "wal")
	p := d.probe()
	defer p.Close()
	const settings = "PRAGMA foreign_keys = ON; PRAGMA recursive_triggers = ON; "
	const by = `sqlite3 -bail -cmd '.timeout 3000' -cmd '` + settings + `' \"$DB\"`
	paths := `{"read": "SELECT amount FROM invoices WHERE 'invoices/' || id = {resource}", "paths": [
		{"name": "update", "sql": "UPDATE invoices SET amount = {value} WHERE 'invoices/' || id = {resource}"},
		{"name": "claim itself", "sql": "INSERT INTO fence_claim (resource, token) VALUES ({resource}, {token}); UPDATE invoices SET amount = {value} WHERE 'invoices/' || id = {resource}; DELETE FROM fence_claim WHERE {token} <> 0"},
		{"name": "sqlite3", "command": "` + by + ` \"BEGIN IMMEDIATE; INSERT INTO fence_claim (resource, token) VALUES ('$FENCING_RESOURCE', '$FENCING_TOKEN'); UPDATE invoices SET amount = '$FENCING_VALUE' WHERE 'invoices/' || id = '$FENCING_RESOURCE'; DELETE FROM fence_claim; COMMIT\""}]}`
	t.Setenv("DB", d.file)
	contract.CheckOwnersPaths(t, p, "invoices/A", paths, "plain")
}

func TestConformanceRepairsNothing(t *testing.T) {
	d := guarded(t, "wal")
	d.ok("drop trigger fence_insert_claim")
	p := d.probe()
	guardtest.WantCaught(t, few{p, p.Paths()[:1]}, guardtest.NewAuthority(), 0, "insert")
	if err := p.Close(); err != nil {
		t.Error(err)
	}
	d.want("select count(*) from sqlite_schema where name = 'fence_insert_claim'", "0")
}
