package blocktest

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// CommandDatabases returns the databases for [Database.CheckBesideCommands]. Below the slow tier, that is one SQLite file.
func CommandDatabases(t *testing.T) []*Database {
	if testkit.ByTier(t, true, true, false) {
		return []*Database{onSQLite(t, "enforcing")}
	}
	all := Databases(t)
	for _, db := range all {
		if db.Kind == "sqlite" && db.Guard == "cooperative" { // which must allow an application's triggers
			db.exec(t, "CREATE TRIGGER own AFTER UPDATE ON contended BEGIN SELECT 1; END")
		}
	}
	return all
}

// CheckBesideCommands runs blocks through a helper while each fence command runs once. Every command and every block
// must succeed. endpoint is a cluster's.
func (db *Database) CheckBesideCommands(t *testing.T, helper Helper, endpoint string) {
	dir, worker := t.TempDir(), "w"+rand.Text()[:8]
	binary, commands := testbin.Current(t), db.commands(dir, endpoint, worker)
	oldMark := db.addOldMark(t, "old/"+worker)
	ctx, cancel := context.WithCancel(t.Context())
	running := make(chan string)
	defer func() {
		cancel()
		for range running {
		}
	}()
	go func() {
		defer close(running)
		for _, args := range commands {
			running <- strings.Join(args, " ")
			cmd := exec.CommandContext(ctx, binary, args...)
			cmd.Env = []string{"HOME=" + dir, "PATH=" + os.Getenv("PATH")}
			if out, err := cmd.CombinedOutput(); err != nil && ctx.Err() == nil {
				t.Errorf("%s: %v\n%s", cmd, err, out)
			}
		}
	}()

	saved := 0
	for command, more, n := <-running, true, 0; more; n++ {
		began := time.Now()
		_, notTraced := os.Stat(filepath.Join(dir, "tracing"))
		if r := db.writeOnce(t, helper, fmt.Sprintf("%s/%d", worker, n), n > 0); r.Outcome == Success {
			saved++
		} else {
			t.Fatalf("a block beside highwater %s: got %s, want success", command, r.Detail)
		}
		if notTraced == nil {
			testkit.Must(t, os.WriteFile(filepath.Join(dir, "written"), nil, 0o600))
		}
		select {
		case command, more = <-running:
		case <-time.After(2 * time.Since(began)): // SQLite has no queue, so a worker that never pauses starves the command
		}
	}
	var rows int
	testkit.Must(t, db.admin.QueryRow("SELECT count(*) FROM items WHERE name LIKE '"+worker+"/%'").Scan(&rows))
	if rows != saved {
		t.Errorf("%d blocks succeeded and saved %d rows, want one each", saved, rows)
	}
	testkit.Must(t, db.admin.QueryRow("SELECT count(*) FROM "+oldMark).Scan(&rows))
	if rows != 0 {
		t.Error("fence prune has left the old mark, want it removed")
	}
	t.Logf("%d blocks ran", saved)
}

// oldToken stays above the minimum mark that each prune leaves, and far below the helpers' tokens.
var oldToken atomic.Int64

// addOldMark gives a prune something to remove, and returns the end of a query for that mark.
func (db *Database) addOldMark(t *testing.T, resource string) string {
	testbin.Run(t, nil, testbin.Current(t), "fence", "raise", db.target(), "--resource", resource, "--to", fmt.Sprint(oldToken.Add(2)))
	table, where := "fence.high_water", " WHERE resource = '"+resource+"'"
	if db.Kind == "sqlite" {
		table = "fence_high_water"
	}
	db.exec(t, "UPDATE "+table+" SET raised_at = '2020-01-01 00:00:00'"+where)
	var token int64
	testkit.Must(t, db.admin.QueryRow("SELECT token FROM "+table+where).Scan(&token))
	return table + where
}

// target returns the database's URL for a fence command.
func (db *Database) target() string {
	return map[string]string{
		"postgresql": db.Address, "mysql": "mysql://root@/" + db.Name + "?socket=" + db.Address, "sqlite": "sqlite:" + db.Address,
	}[db.Kind]
}

func (db *Database) writeOnce(t *testing.T, helper Helper, resource string, continues bool) Report {
	r := helper(t, db, Call{resource, continues, func(func()) {}}, func(do Do) error {
		return do("write", "INSERT INTO items VALUES ('"+resource+"', 0, 0, TRUE)")
	})
	testkit.Must(t, r.Write("DELETE FROM later WHERE name = ''")) // a runner expects a write after each block
	return r
}

// commands lists the arguments of each command. The trace lasts from the file "tracing" in dir until "written" exists.
//
// Most helpers' tokens are made up, and a high minimum mark would rightly reject them. So the prune finds only the mark of
// addOldMark old enough, and only an unrelated mark is raised above 1.
func (db *Database) commands(dir, endpoint, worker string) [][]string {
	target := db.target()
	guard, options, reconfigured := []string{"--cooperative"}, []string{}, []string{}
	if db.Guard == "enforcing" {
		guard, options, reconfigured = []string{"--table", "items"}, []string{"--resource", "name"}, []string{"--mode", "report"}
	}
	fence := func(command string, flags ...string) []string {
		return append([]string{"fence", command, target}, flags...)
	}
	install, unrelated := fence("install", slices.Concat(guard, options)...), "unrelated/"+worker
	prune := fence("prune", "--endpoints", endpoint, "--only-cluster")
	if db.Kind == "mysql" { // whose marks belong to the server
		prune[2] = strings.Replace(target, "/"+db.Name+"?", "/?", 1)
	}
	return [][]string{
		fence("status"),
		fence("status", "--resource", unrelated),
		fence("floor"),
		fence("verify", "--static"),
		fence("verify", "--dev"),
		fence("trace", "--yes", "--ignore", "later", "--",
			"sh", "-c", `cd "$0"; touch tracing; until [ -e written ]; do sleep 0.05; done`, dir),
		install,
		slices.Concat(install, reconfigured),
		fence("uninstall", guard...),
		install,
		{"lock", unrelated, "--endpoints", endpoint, "--seal", target, "--", "true"},
		prune,
		fence("raise", "--to", "1"),
		fence("raise", "--resource", unrelated, "--to", "999999999999999"),
		slices.Replace(fence("reset", "--endpoints", endpoint, "--from-authority", "--resource", unrelated, "--yes"), 2, 3, prune[2]),
		{"lock", unrelated, "--endpoints", endpoint, "--seal", target, "--", "true"}, // lets the cluster issue the reset mark
	}
}
