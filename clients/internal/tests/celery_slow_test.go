//go:build slow && !java

package tests

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestCeleryLosesNoJob(t *testing.T) {
	testkit.Requires(t, python, "redis-server")
	t.Parallel()
	url, db := startPostgres(t)
	_, err := db.Exec("CREATE TABLE exports (id text PRIMARY KEY, result bigint); INSERT INTO exports SELECT generate_series(1, 9)")
	must(t, err)
	run(t, nil, testbin.Current(t), "fence", "install", url, "--table", "exports", "--resource", "'exports/' || id")
	unittest(t, []string{"POSTGRES_URL=" + url, startCluster(t, 1).via(0)}, "test_redelivery")
}
