//go:build slow

package java

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

func TestRoundTripsMatchTheManual(t *testing.T) {
	runner := startBlocks(t, clustertest.Single(t))
	for _, db := range blocktest.CountedDatabases(t) {
		source := blocksURL(t, strings.Replace(db.Kind, "mysql", "mariadb", 1), db)
		db.CheckRoundTrips(t, "Java, `Fenced`", runner.Helper("pooled "+source))
		db.CheckRoundTrips(t, "Java, the Spring starter, with the lease's seal", runner.Helper("spring-jdbc "+source))
	}
}
