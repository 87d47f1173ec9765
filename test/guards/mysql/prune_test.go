package mysql_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/internal/mytest"
)

func TestPruneOfSeveralDatabasesMustNameTheServer(t *testing.T) {
	t.Parallel()
	d := guardedOn(t, mytest.Start(t))
	other := guardedOn(t, d.server)
	f := contract.NewPruner(t, d.contract())
	f.Acquire("live")
	f.Finish("old")
	f.Finish("newest")
	f.WantRefusal(fence.Prune{OnlyCluster: true}, other.name+".invoices")
	d.exec("CREATE USER pruner@localhost; GRANT SELECT, INSERT, UPDATE, DELETE ON fence.* TO pruner@localhost")
	r, err := mysql.Prune(t.Context(), d.server.Open(t, "pruner", ""), fence.Prune{Cluster: f.Cluster})
	if err != nil || r.Removed != 1 {
		t.Errorf("got %+v, %v; want 1 removed", r, err)
	}
}
