//go:build slow && !java

package tests

import (
	"os"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestPythonSupportsTheDjangoOfDebian12(t *testing.T) {
	const oldest = "/var/cache/highwater/python-oldest/bin/python" // Django 3.2 does not run on the newest
	testkit.Requires(t, oldest)
	t.Parallel()
	path := "PYTHONPATH=/var/cache/highwater/django-oldest:" + os.Getenv("PYTHONPATH")
	env := append(pythonDatabases(t), path)
	run(t, env, oldest, "-c", "import django; assert django.VERSION[:2] == (3, 2), django.VERSION")
	run(t, env, oldest, testkit.Path("clients/python/tests/django_suite.py"))
}
