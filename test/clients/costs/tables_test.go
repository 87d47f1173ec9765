package costs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// tablesKind is a database for BenchmarkCostTables.
type tablesKind struct {
	name string
	open func(*testing.B) *database
	// flags make a printed script that a driver can run.
	flags []string
	// from and to enclose the part of that script which concerns only its table. The whole would take minutes for 200.
	from, to string
	// around is a format that runs those parts.
	around string
}

// withoutGrants skips what PostgreSQL's guard repeats for all tables whenever it guards one. A whole script undoes it.
const withoutGrants = `DROP EVENT TRIGGER IF EXISTS fence_ddl;
	CREATE OR REPLACE FUNCTION fence._grant_writers(p_dropped text[]) RETURNS void LANGUAGE sql AS ''; `

var tablesKinds = []tablesKind{
	{"PostgreSQL", onPostgres, nil, "SELECT fence.protect('", "\n", withoutGrants + "%s"},
	{"MySQL", onMySQL, []string{"--writer", "job@127.0.0.1"}, "CREATE TEMPORARY TABLE fence.check_resource", "UPDATE fence.protected SET",
		"SET SESSION sql_mode = 'PIPES_AS_CONCAT'; %s"},
	{"SQLite", onSQLite, nil, "CREATE TEMP TABLE fence_check AS", "DELETE FROM fence_watched WHERE name NOT IN", "BEGIN; %s COMMIT"},
}

// idlers is how many jobs of each kind write once after a pause.
const idlers = 16

// growPrefixed adds guarded tables, each with a prefix of its own. The table t0 has a row for each job.
func (k tablesKind) growPrefixed(b *testing.B, db *database, binary string, tables int) {
	exec := func(script string) {
		_, err := db.admin.Exec(script)
		testkit.Must(b, err)
	}
	script := func(table string) string {
		command := []string{binary, "fence", "install", db.url, "--print", "--no-transaction", "--table", table, "--resource", "'" + table + "/' || id"}
		return testbin.Run(b, nil, append(command, k.flags...)...)
	}
	const create = "CREATE TABLE %s (id varchar(16) PRIMARY KEY, n int); "
	if db.tables == 0 {
		exec(fmt.Sprintf(create, "t0"))
		for id := range 2*idlers + 1 {
			exec(fmt.Sprintf("INSERT INTO t0 VALUES ('%d', 0)", id))
		}
		db.tables++
	}
	_, own, _ := strings.Cut(script("another"), k.from)
	own, _, _ = strings.Cut(own, k.to)
	var all strings.Builder
	for ; db.tables < tables; db.tables++ {
		table := fmt.Sprint("t", db.tables)
		fmt.Fprintf(&all, create+"%s\n", table, k.from+strings.ReplaceAll(own, "another", table))
	}
	if all.Len() > 0 {
		exec(fmt.Sprintf(k.around, all.String()))
	}
	exec(script("t0"))
}

// BenchmarkCostTables shows whether the check for lost triggers grows with tables that have other prefixes. Like
// BenchmarkCostBlock, it compares a block of Go's helper with that of the last release. A job that writes every ten
// seconds finds no remembered pass.
func BenchmarkCostTables(b *testing.B) {
	const blocks, warmUp = 5, 100
	trees := []*tree{lastRelease(b), checkout(b)}
	binaries := []string{testbin.ReleasedAt(b, testbin.Latest()), testbin.Current(b)}
	kinds := []struct{ name, block string }{{"same token", "later"}, {"new token", "first"}}
	for _, kind := range tablesKinds {
		b.Run(kind.name, func(server *testing.B) {
			databases := []*database{kind.open(server), kind.open(server)}
			var jobs [2*idlers + 1][2]worker // the last one writes constantly
			for _, tables := range []int{1, 200} {
				for i, db := range databases {
					kind.growPrefixed(server, db, binaries[i], tables)
					for id := range jobs {
						if tables == 1 {
							jobs[id][i] = startWorker(server, nil, append(trees[i].command(server, "Go", "blocks"), db.url, "t0/", fmt.Sprint(id))...)
						}
						testkit.Must(server, jobs[id][i].does("first", 1)())
						testkit.Must(server, jobs[id][i].does("later", 9)())
					}
				}
				paused, busy := time.Now(), jobs[2*idlers]
				constantly := func(name, block string) {
					server.Run(fmt.Sprint(tables, " tables/", name), func(b *testing.B) {
						for _, w := range busy {
							testkit.Must(b, w.does("later", warmUp)())
						}
						cost.Compare(b, blocks, busy[0].does(block, blocks), busy[1].does(block, blocks))
					})
				}
				for _, k := range kinds {
					constantly("constantly/"+k.name, k.block)
				}
				constantly("new connection", "connecting")
				time.Sleep(time.Until(paused.Add(10 * time.Second)))
				for i, k := range kinds {
					server.Run(fmt.Sprint(tables, " tables/every 10 s/", k.name), func(b *testing.B) {
						compareOnce(b, jobs[i*idlers:][:idlers], k.block)
					})
				}
			}
		})
	}
}

// compareOnce is [cost.Compare] with one block of each job.
func compareOnce(b *testing.B, jobs [][2]worker, block string) {
	var took [2]time.Duration
	for b.Loop() { // the blocks cannot be repeated without another pause
		if took[0] > 0 {
			continue
		}
		for _, pair := range jobs {
			for i, w := range pair {
				began := time.Now()
				testkit.Must(b, w.does(block, 1)())
				took[i] += time.Since(began)
			}
		}
	}
	cost.Report(b, took[0], took[1], len(jobs))
}
