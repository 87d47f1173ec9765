//go:build slow

package java

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

// The starter seals each lease, and Fenced alone does not.
func TestSwappedTableFailsABlock(t *testing.T) {
	runner, db := startBlocks(t, clustertest.Single(t)), blocktest.SwapDatabase(t)
	for _, name := range []string{"pooled", "spring-jdbc"} {
		t.Run(name, func(t *testing.T) { db.CheckSwappedTable(t, runner.Helper(name+" "+blocksURL(t, "mariadb", db))) })
	}
}
