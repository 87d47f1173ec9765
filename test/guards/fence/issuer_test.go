package fence_test

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

// The lease table of docs/alternatives.md issues the tokens. No Highwater node runs.
func TestGuardWorksWithTokensFromALeaseTable(t *testing.T) {
	ctx, name := t.Context(), server.Database(t, "")
	statements := testkit.Blocks(t, "docs/alternatives.md", "sql")
	if len(statements) != 2 {
		t.Fatalf("the page has %d SQL blocks, want the schema and the acquire", len(statements))
	}
	admin := server.Connect(t, "postgres", name)
	_, err := admin.Exec(ctx, statements[0].Text+`CREATE TABLE invoices (id text PRIMARY KEY, amount int);
		INSERT INTO invoices VALUES ('B-1042', 100)`)
	testkit.Must(t, err)
	_, err = postgres.Install(ctx, admin, postgres.InstallOptions{Table: "invoices", Resource: "'invoices/' || id"})
	testkit.Must(t, err)
	pool := server.Open(t, "postgres", name)

	acquire := func(holder string, seconds int) (fence.Token, error) {
		token := fence.Token{Resource: "invoices/B-1042", Holder: holder}
		err := pool.QueryRowContext(ctx, statements[1].Text, token.Resource, seconds).Scan(&token.Number)
		return token, err
	}
	write := func(token fence.Token, amount int) error {
		return fence.InTx(fence.WithToken(ctx, token), pool, nil, func(tx *sql.Tx) error {
			_, err := tx.Exec("UPDATE invoices SET amount = $1", amount)
			return err
		})
	}
	expired, err := acquire("A", 0)
	testkit.Must(t, err)
	testkit.Must(t, write(expired, 101))
	current, err := acquire("B", 3600)
	testkit.Must(t, err)
	if _, err := acquire("C", 3600); !errors.Is(err, sql.ErrNoRows) {
		t.Errorf("acquiring a held lease: %v", err)
	}
	testkit.Must(t, write(current, 107))
	if err := write(expired, 105); !errors.Is(err, fence.ErrFenced) {
		t.Errorf("the late write: %v", err)
	}
	var amount int
	testkit.Must(t, pool.QueryRowContext(ctx, "SELECT amount FROM invoices").Scan(&amount))
	if amount != 107 {
		t.Errorf("the amount is %d, want 107", amount)
	}
}
