package blocktest

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// CommandDatabases returns the databases for [Database.CheckBesideCommands]. Below the slow tier, it returns only one
// SQLite file.
func CommandDatabases(t *testing.T) []*Database {
	if testkit.ByTier(t, true, true, false) {
		return []*Database{onSQLite(t, "enforcing")}
	}
	all := Databases(t)
	for _, db := range all {
		if db.Kind == "sqlite" && db.Guard == "cooperative" { // this guard must allow an application's triggers
			db.exec(t, "CREATE TRIGGER own AFTER UPDATE ON contended BEGIN SELECT 1; END")
		}
	}
	return all
}

// CheckBesideCommands runs each fence command once, while all of the named helpers run blocks. Every command and every
// block must succeed. No two helpers may share a [Runner]. endpoint is the URL of a cluster.
func (db *Database) CheckBesideCommands(t *testing.T, helpers map[string]Helper, endpoint string) {
	dir, id := t.TempDir(), rand.Text()[:8]
	oldMark := db.addOldMark(t, "old/"+id)
	var writers sync.WaitGroup
	var listeners []chan string
	for name, helper := range helpers {
		running := make(chan string)
		listeners = append(listeners, running)
		w := writer{helper: helper, dir: dir, id: fmt.Sprint(id, len(listeners)), rest: 2}
		if db.Kind == "sqlite" { // SQLite has no queue, so writers that never all pause starve the command
			w.rest *= time.Duration(len(helpers))
		}
		writers.Go(func() {
			t.Run(name, func(t *testing.T) { w.run(t, db, running) })
			_ = w.reportTraced() // after a failure, the trace must end too
			for range running {
			}
		})
	}
	for _, args := range db.commands(dir, endpoint, id, len(helpers)) {
		for _, running := range listeners {
			running <- strings.Join(args, " ")
		}
		cmd := exec.CommandContext(t.Context(), testbin.Current(t), args...)
		cmd.Env = []string{"HOME=" + dir, "PATH=" + os.Getenv("PATH")}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", cmd, err, out)
		}
	}
	for _, running := range listeners {
		close(running)
	}
	writers.Wait()
	var rows int
	testkit.Must(t, db.admin.QueryRow("SELECT count(*) FROM "+oldMark).Scan(&rows))
	if rows != 0 {
		t.Error("fence prune has left the old mark, want it removed")
	}
}

// writer runs blocks through one helper, concurrently with the commands.
type writer struct {
	helper  Helper
	dir, id string
	rest    time.Duration // the pause after a block, as a multiple of its duration
}

// run runs blocks until the channel running is closed. The channel delivers each command as it starts.
func (w writer) run(t *testing.T, db *Database, running <-chan string) {
	saved := 0
	command, more := <-running
	for n := 0; more; n++ {
		began := time.Now()
		_, notTraced := os.Stat(filepath.Join(w.dir, "tracing"))
		switch r := db.writeOnce(t, w.helper, fmt.Sprintf("%s/%d", w.id, n), n > 0); {
		case r.Outcome == Success:
			saved++
		case !db.deadlockedWithRaise(command, r):
			t.Fatalf("a block beside highwater %s: got %s, want success", command, r.Detail)
		}
		if notTraced == nil {
			testkit.Must(t, w.reportTraced())
		}
		select {
		case command, more = <-running:
		case <-time.After(w.rest * time.Since(began)):
		}
	}
	var rows int
	testkit.Must(t, db.admin.QueryRow("SELECT count(*) FROM items WHERE name LIKE '"+w.id+"/%'").Scan(&rows))
	if rows != saved {
		t.Errorf("%d blocks succeeded and saved %d rows, want one each", saved, rows)
	}
	t.Logf("%d blocks ran", saved)
}

// deadlockedWithRaise reports whether a block has met a deadlock that docs/guards/recovery.md documents. A first claim
// locks its mark and then the minimum mark, and raising all marks locks them in the other order.
func (db *Database) deadlockedWithRaise(command string, r Report) bool {
	raisesAll := strings.HasPrefix(command, "fence raise ") && !strings.Contains(command, "--resource")
	return db.Kind == "mysql" && raisesAll && r.Outcome == RolledBack && strings.Contains(r.Detail, "Deadlock found")
}

func (w writer) reportTraced() error {
	return os.WriteFile(filepath.Join(w.dir, "written-"+w.id), nil, 0o600)
}

// oldToken is the token of the latest mark from addOldMark. It stays above the minimum mark that each prune leaves, and
// far below the helpers' tokens.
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

// commands lists the arguments of each command. The trace lasts from the file "tracing" in dir until each writer has added
// a file "written-ID".
//
// Most helpers' tokens are made up, and a high minimum mark would rightly reject them. So the prune finds only the mark of
// addOldMark old enough, and only an unrelated mark is raised above 1.
func (db *Database) commands(dir, endpoint, id string, writers int) [][]string {
	target := db.target()
	guard, options, reconfigured := []string{"--cooperative"}, []string{}, []string{}
	if db.Guard == "enforcing" {
		guard, options, reconfigured = []string{"--table", "items"}, []string{"--resource", "name"}, []string{"--mode", "report"}
	}
	fence := func(command string, flags ...string) []string {
		return append([]string{"fence", command, target}, flags...)
	}
	install, unrelated := fence("install", slices.Concat(guard, options)...), "unrelated/"+id
	prune := fence("prune", "--endpoints", endpoint, "--only-cluster")
	if db.Kind == "mysql" { // MySQL's marks belong to the server, not to a database
		prune[2] = strings.Replace(target, "/"+db.Name+"?", "/?", 1)
	}
	return [][]string{
		fence("status"),
		fence("status", "--resource", unrelated),
		fence("floor"),
		fence("verify", "--static"),
		fence("verify", "--dev"),
		fence("trace", "--yes", "--ignore", "later", "--",
			"sh", "-c", `cd "$0"; n=$1; touch tracing; until set -- written-*; [ -e "$1" ] && [ $# = "$n" ]; do sleep 0.05; done`,
			dir, fmt.Sprint(writers)),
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
