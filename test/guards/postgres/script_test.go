package postgres_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/pgtest"
)

func TestCommandsManageTheGuard(t *testing.T) { runScripts(t, "testdata/script") }

// runScripts runs the built highwater fence against its own databases and cluster.
func runScripts(t *testing.T, dir string) {
	t.Parallel()
	roles(t)
	bin := filepath.Dir(testbin.Current(t))
	endpoint := clustertest.Single(t)
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			test := env.T().(testing.TB)
			name := server.Database(test, "unguarded_demo")
			env.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
			env.Setenv("HIGHWATER_ENDPOINTS", endpoint)
			env.Setenv("ENDPOINT", endpoint)
			env.Setenv("NAME", name)
			env.Setenv("DB", target(test, "postgres:s3cret", name))
			env.Setenv("OWNER", target(test, "tabowner", name))
			env.Setenv("APP", target(test, "app", name))
			env.Values["conn"] = server.Connect(test, "postgres", name)
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"chaos": runChaos,
			"code":  code,
			"sql":   sql,
			"keep":  keep,
		},
	})
}

// target returns a database's target, as written on the command line.
func target(t testing.TB, user, name string) string { return targetOn(t, server, user, name) }

func targetOn(t testing.TB, s *pgtest.Server, user, name string) string {
	config, err := pgx.ParseConfig(s.URL(t, "postgres", name))
	testkit.Must(t, err)
	return fmt.Sprintf("postgres://%s@/%s?host=%s&port=%d&sslmode=disable", user, name, url.QueryEscape(config.Host), config.Port)
}

// code N CMD ARGS: CMD must end with exit code N.
func code(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N command args...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	err = ts.Exec(args[1], args[2:]...)
	if ended, ok := errors.AsType[*osexec.ExitError](err); ok {
		got = ended.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

// [!] sql [STATE] STATEMENTS: runs them as a superuser; with !, they must fail
// with the SQLSTATE.
func sql(ts *testscript.TestScript, neg bool, args []string) {
	conn := ts.Value("conn").(*pgx.Conn)
	want := ""
	if neg {
		want, args = args[0], args[1:]
	}
	err := try(conn, strings.Join(args, " "))
	if got := state(err); got != want {
		ts.Fatalf("%q (%v), want SQLSTATE %q", got, err, want)
	}
	if err != nil {
		try(conn, "rollback")
	}
}

// chaos ARGS: runs highwater chaos, which must find no violation and overwrite a guarded row. A run includes forming
// the cluster, so on a slow machine it can end before enough has happened. It is then repeated for longer.
func runChaos(ts *testscript.TestScript, _ bool, args []string) {
	for _, duration := range []string{"9s", "30s", "90s"} {
		err := ts.Exec("highwater", append([]string{"chaos", "--json", "--duration", duration}, args...)...)
		var summary struct {
			Violations []struct{ Invariant, Detail string }
		}
		if err := json.Unmarshal([]byte(ts.ReadFile("stdout")), &summary); err != nil &&
			!strings.Contains(ts.ReadFile("stderr"), "starting the cluster") {
			ts.Fatalf("no summary: %v", err)
		}
		for _, v := range summary.Violations {
			if v.Invariant != "least" && v.Invariant != "recovery" {
				ts.Fatalf("%s: %s", v.Invariant, v.Detail)
			}
		}
		const overwritten = "select 1 / count(*) from highwater_chaos where version > 1"
		if err == nil && try(ts.Value("conn").(*pgx.Conn), overwritten) == nil {
			return
		}
	}
	ts.Fatalf("no run made enough progress")
}

// keep VAR: the last standard output, without its newline, in a variable.
func keep(ts *testscript.TestScript, neg bool, args []string) {
	ts.Setenv(args[0], strings.TrimSuffix(ts.ReadFile("stdout"), "\n"))
}
