//go:build slow

package java

import (
	"net/url"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/blocktest"
	"github.com/highwater/highwater/internal/testkit/clustertest"
)

func TestRoundTripsMatchTheManual(t *testing.T) {
	testkit.Requires(t, "mvn")
	compileApplications(t, ".", "boot3")
	runner := blocktest.Start(t, "env", shortLivedJVM,
		"java", "-cp", classPath(t, ".", "boot3"), "applications.Blocks", clustertest.Single(t))
	for _, db := range blocktest.CountedDatabases(t) {
		var source string
		if db.Kind == "mysql" {
			source = "jdbc:mariadb://" + overTCP(t, db.Address) + "/" + db.Name + "?user=root"
		} else {
			u, err := url.Parse(db.Address)
			must(t, err)
			source = "jdbc:postgresql://" + u.Host + u.Path + "?user=postgres&password=secret"
		}
		db.CheckRoundTrips(t, "Java, `Fenced`", runner.Helper("pooled "+source))
		db.CheckRoundTrips(t, "Java, the Spring starter, with the lease's seal", runner.Helper("spring-jdbc "+source))
	}
}
