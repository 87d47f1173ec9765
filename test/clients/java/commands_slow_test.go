//go:build slow

package java

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

func TestBlocksSucceedBesideEveryFenceCommand(t *testing.T) {
	testkit.Requires(t, "mvn")
	compileApplications(t, libraries, "boot3")
	endpoint := clustertest.Single(t)
	runner := blocktest.Start(t, "env", shortLivedJVM, "java", "-cp", classPath(t, libraries, "boot3"), "applications.Blocks", endpoint)
	for _, db := range blocktest.CommandDatabases(t) {
		driver, ok := map[string]string{"postgresql": "postgresql", "mysql": "mariadb"}[db.Kind]
		if !ok {
			continue
		}
		for _, name := range []string{"pooled", "spring-jdbc"} {
			helper := runner.Helper(name + " " + blocksURL(t, driver, db))
			t.Run(name+"/"+db.String(), func(t *testing.T) { db.CheckBesideCommands(t, helper, endpoint) })
		}
	}
}
