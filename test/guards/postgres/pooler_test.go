package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Behind PgBouncer in transaction mode, two clients share one server connection. What the first leaves in the session
// must not count as a claim of the second.
func TestPoolerLeaksNoClaim(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec(forging)
	url := server.Bouncer(t, 1, "app")("app", d.name)
	one, two := d.dial(url), d.dial(url)
	backend := func(s *session) (pid string) {
		t.Helper()
		testkit.Must(t, s.conn.QueryRow(t.Context(), "select pg_backend_pid()::text").Scan(&pid))
		return pid
	}
	if backend(one) != backend(two) {
		t.Fatal("the clients do not share a connection")
	}
	// Each client runs an ordinary transaction.
	one.ok("begin; " + enter(42) + set(1) + "commit")
	two.fails("begin; "+set(9), "TF002")
	two.fails(set(9), "TF002")
	// A claim that is left in the session on purpose.
	one.ok("begin; " + enter(42) + "select set_config(fence_slot('invoices/A'), current_setting(fence_slot('invoices/A')), false); commit")
	var left string
	if err := two.conn.QueryRow(t.Context(), "select current_setting(fence_slot('invoices/A'))").Scan(&left); err != nil || left == "" {
		t.Fatalf("the second client does not find what the first one left: %q, %v", left, err)
	}
	two.fails("begin; "+set(9), "TF002")
	two.fails(set(9), "TF002")
	d.want("select amount::text from invoices where id = 'A'", "1")
	// The next holder uses the same connection, so the first one's token is stale.
	two.ok("begin; " + enter(43) + set(2) + "commit")
	one.fails("begin; "+enter(42)+set(9), "TF001")
	d.want("select amount::text from invoices where id = 'A'", "2")
}
