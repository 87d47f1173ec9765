package costs

import (
	"database/sql"
	"fmt"
	"net"
	"path/filepath"
	"testing"

	_ "modernc.org/sqlite" // the driver

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/mytest"
	"github.com/highwater/highwater/test/internal/pgtest"
)

// database has the guard of one release.
type database struct {
	url    string
	admin  *sql.DB
	tables int
}

func onPostgres(b *testing.B) *database {
	server := pgtest.Start(b)
	name := server.Database(b, "")
	return &database{url: server.TCPURL(name), admin: server.Open(b, "postgres", name)}
}

func onMySQL(b *testing.B) *database {
	addr := testkit.FreeAddr(b)
	host, port, _ := net.SplitHostPort(addr)
	server := mytest.Start(b, "--skip-networking=0", "--bind-address="+host, "--port="+port)
	server.Run(b, "CREATE USER job@"+host+" IDENTIFIED BY 'secret'; GRANT ALL ON *.* TO job@"+host+" WITH GRANT OPTION")
	name := server.Database(b)
	return &database{url: "mysql://job:secret@" + addr + "/" + name, admin: server.Open(b, "root", name)}
}

func onSQLite(b *testing.B) *database {
	file := filepath.Join(b.TempDir(), "blocks.db")
	admin, err := sql.Open("sqlite", file+"?_pragma=journal_mode(wal)")
	testkit.Must(b, err)
	b.Cleanup(func() { admin.Close() })
	return &database{url: "sqlite:" + file, admin: admin}
}

// grow adds guarded tables. Each has a row for every language, which is also the name of its resource.
func (db *database) grow(b *testing.B, binary string, tables int) {
	for ; db.tables < tables; db.tables++ {
		table := fmt.Sprint("t", db.tables)
		_, err := db.admin.Exec(fmt.Sprintf("CREATE TABLE %s (id varchar(16) PRIMARY KEY, n int); "+
			"INSERT INTO %[1]s VALUES ('Go', 0), ('Python', 0), ('TypeScript', 0), ('Java', 0)", table))
		testkit.Must(b, err)
		testbin.Run(b, nil, binary, "fence", "install", db.url, "--table", table, "--resource", "id")
	}
}

// BenchmarkCostBlock compares a block with one update with that of the last release, which has its own guard and helper.
// The servers check for lost triggers every five seconds, and SQLite in every block. Only SQLite syncs its
// commits here. It has WAL and both pragmas, so each block is as short as it can be.
func BenchmarkCostBlock(b *testing.B) {
	const blocks, warmUp = 5, 300
	trees := []*tree{lastRelease(b), checkout(b)}
	binaries := []string{testbin.ReleasedAt(b, testbin.Latest()), testbin.Current(b)}
	all := []string{"Go", "Python", "TypeScript", "Java"}
	for _, kind := range []struct {
		name      string
		open      func(*testing.B) *database
		languages []string
	}{{"PostgreSQL", onPostgres, all}, {"MySQL", onMySQL, all}, {"SQLite", onSQLite, all[:2]}} {
		b.Run(kind.name, func(server *testing.B) {
			databases := []*database{kind.open(server), kind.open(server)}
			workers := map[string][]worker{} // they last as long as the server, because a new one could repeat a token
			compare := func(b *testing.B, language, block string) {
				for i := len(workers[language]); i < len(trees); i++ {
					w := startWorker(server, nil, append(trees[i].command(b, language, "blocks"), databases[i].url)...)
					testkit.Must(b, w.does("first", warmUp)())
					workers[language] = append(workers[language], w)
				}
				cost.Compare(b, blocks, workers[language][0].does(block, blocks), workers[language][1].does(block, blocks))
			}
			for _, tables := range []int{3, 30} {
				server.Run(fmt.Sprint(tables, " tables"), func(b *testing.B) {
					for i, db := range databases {
						db.grow(b, binaries[i], tables)
					}
					for _, language := range kind.languages {
						for _, block := range []string{"first", "later"} {
							b.Run(language+"/"+block+" block", func(b *testing.B) { compare(b, language, block) })
						}
					}
				})
			}
		})
	}
}
