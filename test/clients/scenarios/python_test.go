package scenarios

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// unittest runs modules of python/tests.
func unittest(t *testing.T, env []string, modules ...string) {
	args := []string{"env", "-C", testkit.Path("clients/python/tests"), python, "-m", "unittest"}
	run(t, env, append(args, modules...)...)
}

// andInFull returns the modules, followed in the slow tier by further variants of their checks.
func andInFull(t *testing.T, modules, variants string) []string {
	return strings.Fields(modules + " " + testkit.ByTier(t, "", "", variants))
}

// pythonDatabases starts a node and a guarded database of each kind, and returns their settings.
func pythonDatabases(t *testing.T) []string {
	testkit.Requires(t, python, "sqlite3")
	socket := startMariaDB(t, "CREATE DATABASE shop; USE shop; "+payments)
	guardPayments(t, "mysql://root@/shop?socket="+socket)
	file := filepath.Join(t.TempDir(), "shop.db")
	run(t, nil, "sqlite3", file, payments)
	guardPayments(t, "sqlite:"+file)
	return []string{guardedPostgres(t), "MYSQL_SOCKET=" + socket, "SQLITE_FILE=" + file, startCluster(t, 1).via(0)}
}

func TestPythonHoldsLeasesAndFencesWrites(t *testing.T) {
	t.Parallel()
	env := pythonDatabases(t)
	unittest(t, env, "test_client", "test_errors", "test_scopes", "test_fenced", "test_outcomes", "test_eviction")
	unittest(t, env, andInFull(t, "test_current_reads test_sealing test_increments.Increments test_rollbacks",
		"test_increments.OtherLevels")...)
	regressions := []string{"test_connectors", "-k", "evicted_holder", "-k", "reconnection"}
	unittest(t, env, testkit.ByTier(t, regressions, regressions, []string{"test_connectors"})...)
	run(t, env, python, testkit.Path("clients/python/tests/django_suite.py"))
}

func TestPythonTransactionsMatchTheLibrarysOwn(t *testing.T) {
	t.Parallel()
	unittest(t, pythonDatabases(t), andInFull(t, "test_own_transaction test_recipes test_unguarded",
		"test_seal_limits")...)
}

func TestPythonRandomProgramsMatchTheLibrarysOwn(t *testing.T) {
	t.Parallel()
	release := testkit.ByTier(t, "", "", testbin.Latest()) // whose client runs the same programs
	count := cmp.Or(os.Getenv("PROGRAM_COUNT"), testkit.ByTier(t, "2", "2", "12"))
	unittest(t, append(pythonDatabases(t), "PROGRAM_COUNT="+count, "PROGRAM_RELEASE="+release), "test_equivalence")
}

func TestPythonRefusesWhatItCannotKnow(t *testing.T) {
	t.Parallel()
	unittest(t, pythonDatabases(t), "test_strict", "test_pending")
}

func TestPythonServicesKeepTheirBehaviour(t *testing.T) {
	t.Parallel()
	unittest(t, pythonDatabases(t), "test_lingering", "test_libraries", "test_reservations", "test_readers", "test_once")
}

func TestCeleryApplicationsKeepTheirBehaviour(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, python)
	unittest(t, nil, "test_celery")
}

func TestPythonKeepsWhatSQLiteStatementsDo(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	unittest(t, nil, "test_pragmas")
}

func TestPythonServersLoseNoWrite(t *testing.T) {
	testkit.Requires(t, "redis-server")
	t.Parallel()
	env := pythonDatabases(t)
	if testkit.ByTier(t, false, false, true) {
		unittest(t, env, "test_servers", "test_fastapi")
		return
	}
	unittest(t, env, "test_servers.Servers.test_uvicorn")
}

func TestPythonRuntimesKeepTheirLeases(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	unittest(t, []string{startCluster(t, 1).via(0)}, "test_runtimes")
}

func TestPythonWaitsFollowTheClientRules(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	unittest(t, []string{startCluster(t, 1).via(0)}, "test_waits", "test_events", "test_withdrawal", "test_coordination")
}

func TestPythonSchedulersRunJobsUnderLeases(t *testing.T) {
	testkit.Requires(t, python, "redis-server")
	t.Parallel()
	unittest(t, []string{startCluster(t, 1).via(0)}, "test_schedulers")
}

func TestPythonRequestsFollowTheClientRules(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	unittest(t, nil, "test_connections", "test_retries", "test_statements", "test_tls", "test_package", "test_idempotency")
	unittest(t, nil, "test_overload") // replaces its process's clock
}
