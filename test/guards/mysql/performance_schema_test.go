//go:build slow && mysql

package mysql_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/mytest"
)

func TestCooperativeGuardNeedsThePerformanceSchema(t *testing.T) {
	t.Parallel()
	const why = "performance_schema must record transactions"
	d, options := emptyOn(t, mytest.Start(t, "--performance-schema=OFF")), mysql.InstallOptions{Cooperative: true}
	_, err := mysql.Install(t.Context(), d.root, options)
	guardtest.WantText(t, fmt.Sprint(err), why)
	d.want(d.contract().Objects, "0")
	script, err := mysql.Plan(options)
	testkit.Must(t, err)
	_, err = d.server.Try(script, d.name)
	guardtest.WantText(t, fmt.Sprint(err), why)

	d = emptyOn(t, mytest.Start(t))
	d.install(options)
	d.exec("UPDATE performance_schema.setup_consumers SET ENABLED = 'NO' WHERE NAME = 'events_transactions_current'")
	d.wantFinding(fence.Broken, "server", why)
}
