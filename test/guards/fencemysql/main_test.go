package fencemysql_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/test/internal/mytest"
)

var server *mytest.Server

func TestMain(m *testing.M) { mytest.Main(m, &server) }

// guarded is a database whose invoices are guarded, and a user who may write them.
func guarded(t testing.TB) *sql.DB { return guardedOn(t, server) }

func guardedOn(t testing.TB, server *mytest.Server) *sql.DB {
	t.Helper()
	name := server.Database(t)
	root := server.Open(t, "root", name)
	for _, s := range []string{
		"CREATE TABLE invoices (id VARCHAR(64) PRIMARY KEY, amount INT)",
		"INSERT INTO invoices VALUES ('B-1042', 100), ('C-7', 100)",
		"CREATE TABLE free LIKE invoices",
		"INSERT INTO free SELECT * FROM invoices",
		"CREATE TABLE `lines` (invoice VARCHAR(64), amount INT)",
		"CREATE TABLE free_lines LIKE `lines`",
		"CREATE USER app_" + name + "@localhost",
		"GRANT SELECT, INSERT, UPDATE, DELETE ON " + name + ".* TO app_" + name + "@localhost",
	} {
		if _, err := root.Exec(s); err != nil {
			t.Fatalf("%s: %v", s, err)
		}
	}
	for table, column := range map[string]string{"invoices": "id", "`lines`": "invoice"} {
		if _, err := mysql.Install(context.Background(), root, mysql.InstallOptions{Table: table, Resource: "'invoices/' || " + column}); err != nil {
			t.Fatal(err)
		}
	}
	return server.Open(t, "app_"+name, name)
}

func amount(t testing.TB, id string) (n int) {
	t.Helper()
	if err := db.QueryRow("SELECT amount FROM invoices WHERE id = ?", id).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestExampleCommitsItsWrite(t *testing.T) {
	db = guarded(t)
	Example()
	if got := amount(t, "B-1042"); got != 107 {
		t.Errorf("the amount is %d", got)
	}
}
