package clients

import (
	"path/filepath"
	"testing"
)

// unittest runs modules of python/tests.
func unittest(t *testing.T, env []string, modules ...string) {
	args := []string{"env", "-C", "python/tests", python, "-m", "unittest"}
	run(t, env, append(args, modules...)...)
}

func TestPython(t *testing.T) {
	requires(t, python, "sqlite3")
	t.Parallel()
	socket := startMariaDB(t, "CREATE DATABASE shop; USE shop; "+payments)
	guardPayments(t, "mysql://root@/shop?socket="+socket)
	file := filepath.Join(t.TempDir(), "shop.db")
	run(t, nil, "sqlite3", file, payments)
	guardPayments(t, "sqlite:"+file)
	env := []string{guardedPostgres(t), "MYSQL_SOCKET=" + socket, "SQLITE_FILE=" + file, startCluster(t, 1).via(0)}
	unittest(t, env, "test_client", "test_errors", "test_scopes", "test_fenced", "test_outcomes", "test_eviction")
	unittest(t, env, "test_current_reads", "test_sealing", "test_increments")
	run(t, env, python, "python/tests/django_suite.py")
}

func TestPythonRuntimes(t *testing.T) {
	requires(t, python)
	t.Parallel()
	unittest(t, []string{startCluster(t, 1).via(0)}, "test_runtimes")
}

func TestPythonWaits(t *testing.T) {
	requires(t, python)
	t.Parallel()
	unittest(t, []string{startCluster(t, 1).via(0)}, "test_waits")
}

func TestPythonSchedulers(t *testing.T) {
	requires(t, python, "redis-server")
	t.Parallel()
	unittest(t, []string{startCluster(t, 1).via(0)}, "test_schedulers")
}

func TestPythonRequests(t *testing.T) {
	requires(t, python)
	t.Parallel()
	unittest(t, nil, "test_connections", "test_retries")
}
