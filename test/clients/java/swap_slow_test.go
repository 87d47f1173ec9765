//go:build slow

package java

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

// The starter seals each lease, and Fenced alone does not.
func TestSwappedTableFailsABlock(t *testing.T) {
	testkit.Requires(t, "mvn")
	compileApplications(t, libraries, "boot3")
	db := blocktest.SwapDatabase(t)
	runner := blocktest.Start(t, "env", shortLivedJVM, "java", "-cp", classPath(t, libraries, "boot3"), "applications.Blocks",
		clustertest.Single(t))
	for _, name := range []string{"pooled", "spring-jdbc"} {
		t.Run(name, func(t *testing.T) { db.CheckSwappedTable(t, runner.Helper(name+" "+blocksURL(t, "mariadb", db))) })
	}
}
