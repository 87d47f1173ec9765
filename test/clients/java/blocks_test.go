package java

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

func TestBlocksReportWhatWasSaved(t *testing.T) {
	testkit.Requires(t, "mvn")
	compileApplications(t, libraries, "boot3")
	runner := blocktest.Start(t, "env", shortLivedJVM,
		"java", "-cp", classPath(t, libraries, "boot3"), "applications.Blocks", clustertest.Single(t))
	sample := []string{"pooled", "spring-jdbc", "spring-auto-commit"}
	helpers := testkit.ByTier(t, nil, sample, append(sample, "unpooled", "druid", "spring-jpa"))
	slow := testkit.ByTier(t, false, false, true)
	for _, db := range append(blocktest.Databases(t), blocktest.TLSDatabases(t)...) {
		drivers := []string{"postgresql"}
		switch db.Kind {
		case "sqlite":
			continue
		case "mysql":
			drivers = testkit.First(t, 1, []string{"mariadb", "mysql"})
		}
		for _, driver := range drivers {
			source := blocksURL(t, driver, db)
			if slow && driver == "mariadb" && db.Guard == "cooperative" && !db.TLS {
				// With such a URL, the driver replaces a lost connection, and reports that with another SQLSTATE.
				sweep := blocktest.Sweep{
					Helper: runner.Helper("pooled " + strings.Replace(source, "://", ":sequential://", 1)),
					Lacks:  []string{"nest"},
				}
				t.Run("sweep/failover/"+db.String(), func(t *testing.T) { sweep.Check(t, db) })
			}
			for _, name := range helpers {
				helper, subtest := runner.Helper(name+" "+source), name+"/"+db.String()+"/"+driver
				if !db.TLS && (driver != "mysql" || name == "unpooled") {
					generated := helper
					if driver == "mysql" {
						// By default it sends "begin" as a SET, after which the transaction still locks the mark, but its
						// rows look unchecked.
						generated = runner.Helper(name + " " + source + "&useLocalSessionState=true")
					}
					t.Run("generated/"+subtest, func(t *testing.T) { checkGenerated(t, db, name, generated) })
				}
				if name != "spring-auto-commit" && (slow || db.Guard == "cooperative") { // that job is no transaction
					sweep := blocktest.Sweep{Helper: helper}
					if name != "spring-jdbc" { // only its manager has NESTED transactions
						sweep.Lacks = []string{"nest"}
					}
					t.Run("sweep/"+subtest, func(t *testing.T) { sweep.Check(t, db) })
				}
			}
		}
	}
}

// blocksURL returns the URL of a database for a driver: postgresql, mariadb, or mysql for MySQL's Connector/J.
func blocksURL(t *testing.T, driver string, db *blocktest.Database) string {
	if driver == "postgresql" {
		_, location, _ := strings.Cut(db.Address, "@")
		return "jdbc:postgresql://" + location + "?user=postgres&password=secret"
	}
	url := "jdbc:" + driver + "://" + overTCP(t, db.Address) + "/" + db.Name + "?user=root"
	if db.TLS && driver == "mariadb" { // the other drivers use TLS if the server offers it
		url += "&sslMode=trust"
	}
	return url
}

// checkGenerated runs the bodies that mostly break the rules.
func checkGenerated(t *testing.T, db *blocktest.Database, name string, helper blocktest.Helper) {
	switch name {
	case "spring-auto-commit":
		checkEachStatement(t, db, helper)
	case "unpooled", "druid":
		checkWithoutProxy(t, db, helper)
	case "pooled":
		blocktest.CheckExcept(t, db, helper, blocktest.Result.DeadlockHidesCommit)
	default:
		blocktest.Check(t, db, helper)
	}
}

// checkWithoutProxy allows a hidden commit, and an unknown outcome after a caught eviction, which looks as if the work had
// closed the connection.
func checkWithoutProxy(t *testing.T, db *blocktest.Database, helper blocktest.Helper) {
	blocktest.CheckExcept(t, db, helper, func(r blocktest.Result) bool {
		caughtEviction := r.Outcome == blocktest.Unknown && strings.Contains(strings.Join(r.Steps, " "), "evict error")
		return caughtEviction || r.DeadlockHidesCommit() || db.Kind == "postgresql" && r.HidesCommit()
	})
}

// checkEachStatement judges a Spring job without a manager's transaction, whose errors promise no rollback.
func checkEachStatement(t *testing.T, db *blocktest.Database, helper blocktest.Helper) {
	isChange := func(step string) bool { return step == "write" || step == "truncate" }
	for _, body := range append(db.Bodies(t), []string{"truncate", "write", "write"}, []string{"evict", "truncate", "write"}) {
		r := blocktest.Run(t, db, helper, body)
		evicted := slices.Index(r.Steps, "evict")
		healthy := !slices.ContainsFunc(body, func(step string) bool { return !isChange(step) })
		writes := strings.Count(strings.Join(body, " "), "write")
		switch {
		case r.Unchecked:
			t.Errorf("%v saved an unchecked write: %+v", body, r)
		case evicted >= 0 && slices.ContainsFunc(r.Steps[evicted:], isChange):
			t.Errorf("%v made a change after its successor: %+v", body, r)
		case healthy && (r.Outcome != blocktest.Success || len(r.Saved) != writes):
			t.Errorf("%v did not save all of its writes: %+v", body, r)
		}
	}
}
