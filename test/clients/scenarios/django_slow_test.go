//go:build slow

package scenarios

import (
	"net/url"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

func TestDjangoShopRejectsTheLateWrite(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	address, db := startPostgres(t)
	server, err := url.Parse(address)
	must(t, err)
	_, err = db.Exec("CREATE USER shop PASSWORD 'shop' CREATEDB; ALTER DATABASE postgres OWNER TO shop")
	must(t, err)
	env := []string{
		"PGHOST=127.0.0.1", "PGPORT=" + server.Port(), "PGDATABASE=postgres", "PGUSER=shop", "PGPASSWORD=shop",
	}
	script := testkit.Path("examples/django-shop/manage.py")
	manage := func(args ...string) string { return run(t, env, append([]string{python, script}, args...)...) }
	manage("test", "shop") // before there is a cluster
	env = append(env, startCluster(t, 1).via(0))
	manage("makemigrations", "--check", "--dry-run")
	manage("migrate")
	manage("loaddata", "invoices")

	late := startWorker(t, "the first worker", env, "sh", "-c", `exec "$@" 2>&1`, "sh",
		python, script, "bill", "B-1042", "5", "--ttl", "8", "--pause")
	late.expect("holding token")
	testkit.Pause(t, late.Process.Pid)
	page := manage("shell", "-c", `from django.test import Client
print(Client(HTTP_HOST="localhost").post("/invoices/B-1042", {"note": "<b>urgent"}, follow=True).content)`)
	if !strings.Contains(page, "&lt;b&gt;urgent") {
		t.Errorf("the page lacks the escaped note: %s", page)
	}
	manage("bill", "B-1042", "7", "--ttl", "3600")
	must(t, late.Process.Signal(syscall.SIGCONT))
	late.stdin.Close()
	late.expect("CommandError: the database rejected stale token")

	var invoice string
	must(t, db.QueryRow("SELECT concat_ws(' ', status, amount, note) FROM shop_invoice").Scan(&invoice))
	if want := "billed 107 <b>urgent"; invoice != want {
		t.Errorf("the invoice is %q, want %q", invoice, want)
	}
	const unfenced = "UPDATE shop_invoice SET amount = 0"
	if _, err := db.Exec(unfenced); err == nil || !strings.Contains(err.Error(), "TF002") {
		t.Errorf("changing the amount without a token: %v", err)
	}
	for _, args := range [][]string{{"flush", "--no-input"}, {"loaddata", "invoices"}} {
		out, err := command(t, env, python, script, args[0], args[1], "--traceback").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "fence ") {
			t.Errorf("%s outside a test: %v\n%s", args[0], err, out)
		}
	}
	manage("migrate", "shop", "0001")
	_, err = db.Exec(unfenced)
	must(t, err)
}
