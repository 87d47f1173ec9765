//go:build slow

package scenarios

import (
	"os"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestPythonSupportsThePreviousDjangoAndSQLAlchemy(t *testing.T) {
	t.Parallel()
	env := append(pythonDatabases(t), "PYTHONPATH=/var/cache/highwater/python-previous:"+os.Getenv("PYTHONPATH"))
	run(t, env, python, "-c", "import django, sqlalchemy; assert 'previous' in django.__file__ and 'previous' in sqlalchemy.__file__")
	unittest(t, env, "test_fenced", "test_eviction", "test_own_transaction", "test_pending", "test_strict", "test_libraries")
	run(t, env, python, testkit.Path("clients/python/tests/django_suite.py"))
}
