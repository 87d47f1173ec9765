package java

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/blocktest"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/mytest"
	"github.com/highwater/highwater/internal/testkit/pgtest"
)

func TestBlocksReportWhatWasSaved(t *testing.T) {
	testkit.Requires(t, "mvn")
	compileApplications(t, ".", "boot3")
	runner := blocktest.Start(t, "env", shortLivedJVM,
		"java", "-cp", classPath(t, ".", "boot3"), "applications.Blocks", clustertest.Single(t))
	postgres := pgtest.Start(t)
	sample := []string{"pooled", "spring-jdbc", "spring-auto-commit"}
	helpers := testkit.ByTier(nil, sample, append(sample, "unpooled", "druid", "spring-jpa"))
	for _, db := range blocktest.Databases(t, postgres, mytest.Start(t)) {
		check := func(driver, location string, names []string) {
			for _, name := range names {
				helper := runner.Helper(name + " jdbc:" + driver + "://" + location)
				t.Run(db.Guard+"/"+driver+"/"+name, func(t *testing.T) {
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
				})
			}
		}
		switch db.Kind {
		case "postgresql":
			check("postgresql", postgres.Addr()+"/"+db.Name+"?user=postgres&password=secret", helpers)
		case "mysql":
			location := overTCP(t, db.Address) + "/" + db.Name + "?user=root"
			check("mariadb", location, helpers)
			// This driver's errors differ. By default it sends "begin" as a SET, after which the transaction still locks
			// the mark, but its rows look unchecked.
			check("mysql", location+"&useLocalSessionState=true", testkit.ByTier(nil, nil, []string{"unpooled"}))
		}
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
	for _, body := range append(db.Bodies(), []string{"evict", "truncate", "write"}) {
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
