package fencesqlite_test

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/fence/sqlite"
)

func TestExampleCommitsItsWrite(t *testing.T) {
	file := filepath.Join(t.TempDir(), "billing.db")
	made, err := sql.Open("sqlite", file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := made.Exec("create table invoices (id text primary key, amount int); insert into invoices values ('B-1042', 100)"); err != nil {
		t.Fatal(err)
	}
	if err := made.Close(); err != nil {
		t.Fatal(err)
	}
	if db, err = sqlite.Open(file); err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := sqlite.Install(t.Context(), db, sqlite.InstallOptions{Table: "invoices", Resource: "'invoices/' || id"}); err != nil {
		t.Fatal(err)
	}
	Example()
	var amount int
	if err := db.QueryRow("select amount from invoices").Scan(&amount); err != nil || amount != 107 {
		t.Errorf("the amount is %d, %v", amount, err)
	}
}
