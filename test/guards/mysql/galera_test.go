//go:build !mysql

package mysql_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
)

// galeraProvider is where Debian's galera-4, a dependency of mariadb-server, installs the library.
const galeraProvider = "/usr/lib/galera/libgalera_smm.so"

// The build tag "mysql" is for a MySQL server, which has no Galera.
func TestBlockedSuccessorCommitsNothingOnGalera(t *testing.T) {
	t.Parallel()
	d := impatient(t, "--wsrep-on=ON", "--wsrep-provider="+galeraProvider, "--binlog-format=ROW",
		"--innodb-autoinc-lock-mode=2", "--wsrep-cluster-address=gcomm://", "--wsrep-node-address=127.0.0.1",
		"--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:0;gcache.size=8M")
	update := d.invoice("G")
	stalled, successor := d.as(d.app), d.as(d.app)
	stalled.ok(begin + d.enter(41, "G") + update)

	successor.ok(begin + "INSERT INTO plain VALUES ('unfinished', 0)")
	successor.fails("HY000", "fence busy", d.takeOver(42, "G"))
	successor.ok("ROLLBACK")
	d.want("SELECT COUNT(*) FROM plain WHERE id = 'unfinished'", "0")

	stalled.ok("COMMIT")
	d.wantFinding(fence.Note, "server", "eviction is off")
	if d.verify().Evict {
		t.Error("the guard claims to evict")
	}
}
