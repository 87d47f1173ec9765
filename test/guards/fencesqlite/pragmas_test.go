package fencesqlite_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
)

var invoices = sqlite.InstallOptions{Table: "invoices", Resource: "'invoices/' || id"}

// application has one connection with SQLite's default settings, and a token.
type application struct {
	t   *testing.T
	db  *sql.DB
	ctx context.Context
}

func newApplication(t *testing.T, guard sqlite.InstallOptions, setup string) application {
	file := filepath.Join(t.TempDir(), "shop.db")
	db, err := sql.Open("sqlite", file)
	testkit.Must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1)
	a := application{t, db, fence.WithToken(t.Context(), fence.Token{Resource: "invoices/a", Number: 41})}
	a.exec("CREATE TABLE invoices (id text PRIMARY KEY, amount int); INSERT INTO invoices VALUES ('a', 0)")
	admin, err := sqlite.Open(file)
	testkit.Must(t, err)
	defer admin.Close()
	_, err = sqlite.Install(t.Context(), admin, guard)
	testkit.Must(t, err)
	a.exec(setup)
	return a
}

func (a application) exec(statements string) {
	a.t.Helper()
	_, err := a.db.Exec(statements)
	testkit.Must(a.t, err)
}

func (a application) fenced(statements string) error {
	return fencesqlite.InTx(a.ctx, a.db, func(tx *sql.Tx) error {
		_, err := tx.Exec(statements)
		return err
	})
}

func (a application) want(query, want string) {
	a.t.Helper()
	var got string
	if err := a.db.QueryRow(query).Scan(&got); err != nil || got != want {
		a.t.Errorf("%s: got %q, %v, want %q", query, got, err, want)
	}
}

const (
	pragmasOn = "SELECT foreign_keys + recursive_triggers FROM pragma_foreign_keys, pragma_recursive_triggers"
	attach    = `ATTACH ':memory:' AS "a""%s";`
	pay       = "UPDATE invoices SET amount = amount + 1"
)

func family(database, action string) string {
	return fmt.Sprintf(`CREATE TABLE %[1]s.parents (id int PRIMARY KEY); INSERT INTO parents VALUES (1);
		CREATE TABLE %[1]s.children (parent int REFERENCES parents %s); INSERT INTO children VALUES (1)`, database, action)
}

func stamp(trigger string) string {
	return "CREATE TABLE notes (text, edits); INSERT INTO notes VALUES ('', 0); CREATE " + trigger +
		" AFTER UPDATE ON notes BEGIN UPDATE notes SET edits = edits + 1; END"
}

func TestInTxRefusesAPragmaToWhichTheSchemaReacts(t *testing.T) {
	for name, c := range map[string]struct{ pragma, setup string }{
		"cascade":           {"foreign_keys", family("main", "ON DELETE CASCADE")},
		"set null":          {"foreign_keys", family("main", "on update set null")},
		"temporary table":   {"foreign_keys", family("temp", "ON DELETE CASCADE")},
		"attached table":    {"foreign_keys", attach + family(`"a""%s"`, "ON DELETE CASCADE")},
		"trigger":           {"recursive_triggers", stamp("TRIGGER stamp")},
		"the guard's name":  {"recursive_triggers", stamp("TRIGGER fence_posts")},
		"temporary trigger": {"recursive_triggers", stamp("TEMPORARY TRIGGER stamp")},
	} {
		t.Run(name, func(t *testing.T) {
			a := newApplication(t, invoices, c.setup)
			testkit.Must(t, fencesqlite.Seal(a.ctx, a.db)) // runs none of the application's statements
			err := fencesqlite.InTx(a.ctx, a.db, func(*sql.Tx) error { return errors.New("the block ran") })
			if text := fmt.Sprint(err); !strings.Contains(text, c.pragma+" = ON") || !strings.Contains(text, "copy of the data") {
				t.Errorf("InTx returned %v, want advice to test and set %s", err, c.pragma)
			}
			a.want(pragmasOn, "0")
			a.exec("PRAGMA " + c.pragma + " = ON")
			testkit.Must(t, a.fenced(pay))
			a.want(pragmasOn, "1")
		})
	}
}

func TestInTxRestoresThePragmasHoweverItEnds(t *testing.T) {
	a := newApplication(t, invoices, attach+family("main", ""))
	testkit.Must(t, a.fenced(pay))
	a.want(pragmasOn, "0")

	if err := a.fenced("DELETE FROM parents"); !strings.Contains(fmt.Sprint(err), "PRAGMA foreign_keys = ON") {
		t.Errorf("violating a foreign key returned %v, want an error that names the pragma", err)
	}
	a.want(pragmasOn, "0")

	stale := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/a", Number: 40})
	if err := fencesqlite.Seal(stale, a.db); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("Seal returned %v, want ErrFenced", err)
	}
	a.want(pragmasOn, "0")

	for range 20 { // database/sql rolls back concurrently
		ctx, cancel := context.WithCancel(a.ctx)
		err := fencesqlite.InTx(ctx, a.db, func(tx *sql.Tx) error {
			_, err := tx.Exec(pay)
			cancel()
			return err
		})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("InTx returned %v, want context.Canceled", err)
		}
		a.want(pragmasOn, "0")
	}
	a.want("SELECT amount FROM invoices", "1")
}

func TestInTxTakesNoTriggerOfTheGuardForTheApplications(t *testing.T) {
	for _, mode := range []fence.Mode{fence.Enforce, fence.Report} {
		guard := invoices
		guard.Mode, guard.Exemptions = mode, &sqlite.Exemptions{AllowInsert: true, Maintainers: []string{"ops"}}
		testkit.Must(t, newApplication(t, guard, "").fenced(pay))
	}
}

func TestCooperativeGuardLeavesTriggersAsTheyAre(t *testing.T) {
	a := newApplication(t, sqlite.InstallOptions{Cooperative: true}, stamp("TRIGGER stamp"))
	testkit.Must(t, a.fenced("UPDATE notes SET text = 'new'"))
	a.want("SELECT edits FROM notes", "1")
}

func TestInTxNamesATableThatHasLostItsTriggers(t *testing.T) {
	a := newApplication(t, invoices, "CREATE TABLE new AS SELECT * FROM invoices; DROP TABLE invoices; ALTER TABLE new RENAME TO invoices")
	if text := fmt.Sprint(a.fenced(pay)); !strings.Contains(text, "table invoices: ") || !strings.Contains(text, "highwater fence install") {
		t.Errorf("InTx returned %s, want the table and the command that repairs it", text)
	}
	a.want("SELECT amount FROM invoices", "0")
}
