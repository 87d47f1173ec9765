//go:build slow

package postgres_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

// A backend loads the JIT compiler when it first uses it.
// The test does not run in parallel: its tokens are not sealed, so another test's commit can outdate their snapshots.
func TestTheGuardCompilesNothing(t *testing.T) {
	d := evicting(t, "postgres", long)
	s := d.as("postgres")
	for level, begin := range append([]string{"begin; "}, snapshotLevels...) {
		id := fmt.Sprint("new", level)
		insert := "insert into invoices values ('" + id + "'); "
		s.ok(begin + insert + "rollback")
		s.ok(begin + claim("invoices/"+id, 41) + insert + "commit")
		s.ok(begin + claim("invoices/"+id, 42) + "commit")
		s.fails(begin+"delete from invoices where id = '"+id+"'", "TF002")
	}
	s.ok(crowd("bulk", 42))
	d.admin = s.conn
	d.install(t, guards[2])
	d.status()
	testkit.Must(t, postgres.Uninstall(t.Context(), d.admin, "parts", false))
	const loaded = "select (pg_read_file('/proc/self/maps') ~ 'llvmjit')::text"
	d.want(loaded, "false")
	d.want(loaded, d.text("select pg_jit_available()::text")) // which loads it, if the server has one
}
