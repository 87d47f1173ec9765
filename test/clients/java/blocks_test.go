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
	runner := startBlocks(t, clustertest.Single(t))
	sample := []string{"pooled", "spring-jdbc", "spring-auto-commit"}
	helpers := testkit.ByTier(t, nil, sample, append(sample, "unpooled", "druid", "spring-jpa"))
	plain := slices.DeleteFunc(blocktest.Databases(t), func(db *blocktest.Database) bool { return db.Kind == "sqlite" })
	all := slices.Concat(plain, blocktest.TLSDatabases(t))
	for _, name := range helpers {
		t.Run("generated/"+name, func(t *testing.T) { runGenerated(t, runner, name, plain) })
		if name != "spring-auto-commit" { // that job is no transaction
			runSweeps(t, runner, name, all)
		}
	}
}

// startBlocks starts the program that runs the blocks of each helper.
func startBlocks(t *testing.T, endpoint string) *blocktest.Runner {
	testkit.Requires(t, "mvn")
	compileApplications(t, libraries, "boot4")
	return blocktest.Start(t, "env", shortLivedJVM, "java", "-cp", classPath(t, libraries, "boot4"), "applications.Blocks", endpoint)
}

// driversOf returns the names that blocksURL accepts for a database, the usual one first.
func driversOf(t *testing.T, db *blocktest.Database) []string {
	if db.Kind == "postgresql" {
		return []string{"postgresql"}
	}
	return testkit.First(t, 1, []string{"mariadb", "mysql"})
}

func runGenerated(t *testing.T, runner *blocktest.Runner, name string, databases []*blocktest.Database) {
	thorough := blocktest.Thorough(t, databases)
	for _, db := range databases {
		for _, driver := range driversOf(t, db) {
			source := blocksURL(t, driver, db)
			if driver == "mysql" {
				if name != "unpooled" {
					continue
				}
				// By default it sends "begin" as a SET, after which the transaction still locks the mark, but its rows look
				// unchecked.
				source += "&useLocalSessionState=true"
			}
			g := blocktest.Generated{Helper: runner.Helper(name + " " + source), IsThorough: slices.Contains(thorough, db)}
			t.Run(db.String()+"/"+driver, func(t *testing.T) { checkGenerated(t, db, name, g) })
		}
	}
}

func runSweeps(t *testing.T, runner *blocktest.Runner, name string, databases []*blocktest.Database) {
	check := func(subtest, source string, db *blocktest.Database) {
		sweep := blocktest.Sweep{Helper: runner.Helper(name + " " + source)}
		if name != "spring-jdbc" { // only its manager has NESTED transactions
			sweep.Lacks = []string{"nest"}
		}
		t.Run("sweep/"+subtest, func(t *testing.T) { sweep.Check(t, db) })
	}
	for _, db := range databases {
		if !testkit.Slow && db.Guard != "cooperative" {
			continue
		}
		for _, driver := range driversOf(t, db) {
			source := blocksURL(t, driver, db)
			check(name+"/"+db.String()+"/"+driver, source, db)
			if testkit.Slow && name == "pooled" && driver == "mariadb" && db.Guard == "cooperative" && !db.TLS {
				// With such a URL, the driver replaces a lost connection, and reports that with another SQLSTATE.
				check("failover/"+db.String(), strings.Replace(source, "://", ":sequential://", 1), db)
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
func checkGenerated(t *testing.T, db *blocktest.Database, name string, g blocktest.Generated) {
	switch name {
	case "spring-auto-commit":
		checkEachStatement(t, db, g)
		return
	case "unpooled", "druid":
		g.IsLimit = isLimitWithoutProxy
	case "pooled":
		g.IsLimit = blocktest.Result.DeadlockHidesCommit
	}
	g.Check(t, db)
}

// isLimitWithoutProxy allows a hidden commit, and an unknown outcome after a caught eviction, which looks as if the work
// had closed the connection.
func isLimitWithoutProxy(r blocktest.Result) bool {
	caughtEviction := r.Outcome == blocktest.Unknown && strings.Contains(strings.Join(r.Steps, " "), "evict error")
	return caughtEviction || r.DeadlockHidesCommit() || r.Kind == "postgresql" && r.HidesCommit()
}

// checkEachStatement judges a Spring job without a manager's transaction, whose errors promise no rollback.
func checkEachStatement(t *testing.T, db *blocktest.Database, g blocktest.Generated) {
	isChange := func(step string) bool { return step == "write" || step == "truncate" }
	bodies := append(db.Bodies(t, g.IsThorough), []string{"truncate", "write", "write"}, []string{"evict", "truncate", "write"})
	for _, body := range bodies {
		r := blocktest.Run(t, db, g.Helper, body)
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
