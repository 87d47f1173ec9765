//go:build slow

package java

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
)

func TestSpringApplicationsKeepTheirBehaviourOnEachPlatform(t *testing.T) {
	testkit.Requires(t, "mvn")
	compileApplications(t, libraries, "boot3")
	compileApplications(t, libraries, "boot4")
	seed := 100
	for _, platform := range []struct {
		name, boot string
		database   func(*testing.T) []string
	}{
		{"Boot3 PostgreSQL", "boot3", applicationsOnPostgres},
		{"Boot4 PostgreSQL", "boot4", applicationsOnPostgres},
		{"Boot3 MariaDB", "boot3", applicationsOnMariaDB},
		{"Boot4 MariaDB", "boot4", applicationsOnMariaDB},
	} {
		var seeds []string
		for range 10 {
			seeds = append(seeds, strconv.Itoa(seed))
			seed++
		}
		t.Run(platform.name, func(t *testing.T) {
			env := append(platform.database(t), endpoints(clustertest.Single(t)))
			compareApplications(t, platform.boot, env, testkit.Sample(t, 3, seeds))
		})
	}
}

// applicationsOnMariaDB has no replica: the primary stands in for it.
func applicationsOnMariaDB(t *testing.T) []string {
	setup := "CREATE USER app IDENTIFIED BY 'app';"
	for _, name := range []string{"plain", "guarded"} {
		setup += fmt.Sprintf(`CREATE DATABASE %[1]s CHARACTER SET utf8mb4; USE %[1]s; %s
			GRANT SELECT, INSERT, UPDATE, DELETE ON %[1]s.* TO app;`, name, accountTables)
	}
	address := startMariaDB(t, setup)
	guardAccounts(t, "mysql://root@"+address+"/guarded")
	location := jdbcURL(t, "mariadb://"+address+"/DATABASE") + "&sslMode=disable"
	return []string{"TEST_PRIMARY_URL=" + location, "TEST_REPLICA_URL=" + location}
}
