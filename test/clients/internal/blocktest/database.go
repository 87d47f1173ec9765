package blocktest

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	_ "modernc.org/sqlite" // the driver

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/mytest"
	"github.com/highwater/highwater/test/internal/pgtest"
)

// Database has a guard and the table "items" that blocks write to. Its other tables are unguarded: blocks truncate
// "staging" and wait for the rows of "contended", and the write after each block goes to "later".
type Database struct {
	Kind    string `json:"kind"`    // postgresql, mysql or sqlite
	Guard   string `json:"guard"`   // cooperative or enforcing
	Address string `json:"address"` // PostgreSQL's URL, the socket for MariaDB's root, or SQLite's file
	Name    string `json:"name"`    // the database's name on its server
	TLS     bool   `json:"tls"`     // whether the helper must use TLS, without verifying the certificate
	admin   *sql.DB
	relay   relay // forwards connections from Address to the server
}

func (db *Database) String() string {
	if db.TLS {
		return db.Kind + "/tls"
	}
	return db.Kind + "/" + db.Guard
}

const tables = `CREATE TABLE items (name varchar(32), run int, step int, checked boolean, PRIMARY KEY (name, run, step));
	CREATE TABLE staging (name varchar(32) PRIMARY KEY);
	CREATE TABLE later (name varchar(32) PRIMARY KEY);
	CREATE TABLE contended (id int PRIMARY KEY, n int);
	INSERT INTO contended WITH RECURSIVE ids (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < 50)
		SELECT id, 0 FROM ids`

// isChecked has expressions that say whether the current transaction has presented a token.
var isChecked = map[string]string{
	"postgresql": "EXISTS (SELECT " + markLocks + " AND pid = pg_backend_pid())",
	"mysql":      "is_checked()",
	"sqlite":     "EXISTS (SELECT 1 FROM fence_claim)",
}

const markLocks = "FROM pg_locks WHERE relation = to_regclass('fence.high_water') AND mode LIKE 'Row%'"

const mysqlIsChecked = `CREATE FUNCTION is_checked() RETURNS boolean READS SQL DATA BEGIN
	DECLARE v_number, v_xa bigint;
	CALL fence.current_transaction(v_number, v_xa);
	RETURN IFNULL(v_number = SUBSTRING_INDEX(@fence_claims, ';', 1), FALSE);
END`

// Databases creates a database with each kind of guard on new servers, and likewise two files of SQLite.
func Databases(t *testing.T) (all []*Database) {
	postgres, mysql := pgtest.Start(t), mytest.Start(t)
	for _, guard := range []string{"cooperative", "enforcing"} {
		all = append(all, onPostgres(t, postgres, guard), onMySQL(t, mysql, guard), onSQLite(t, guard))
	}
	return all
}

// TLSDatabases creates databases on new servers that have self-signed certificates. Outside the slow tier, it returns
// nil.
func TLSDatabases(t *testing.T) []*Database {
	if testkit.ByTier(t, true, true, false) {
		return nil
	}
	postgres, mysql := pgtest.Start(t), mytest.Start(t)
	postgres.OfferTLS(t)
	mysql.OfferTLS(t)
	all := []*Database{onPostgres(t, postgres, "cooperative"), onMySQL(t, mysql, "cooperative")}
	for _, db := range all {
		db.TLS = true
	}
	return all
}

func onPostgres(t *testing.T, server *pgtest.Server, guard string) *Database {
	name := server.Database(t, "")
	db := &Database{Kind: "postgresql", Guard: guard, Name: name, admin: server.Open(t, "postgres", name)}
	url := server.TCPURL(name)
	db.Address = strings.Replace(url, server.Addr(), db.relay.listen(t, "tcp", "127.0.0.1:0", server.Addr()), 1)
	db.install(t, url)
	db.exec(t, postgresDeadlock+";"+postgresBlocked)
	return db
}

func onMySQL(t *testing.T, server *mytest.Server, guard string) *Database {
	name, socket := server.Database(t), server.Socket(t)
	db := &Database{Kind: "mysql", Guard: guard, Name: name, admin: server.Open(t, "root", name)}
	db.Address = db.relay.listen(t, "unix", socket+"-"+name, socket)
	db.install(t, "mysql://root@/"+name+"?socket="+socket)
	db.exec(t, mysqlIsChecked)
	return db
}

func onSQLite(t *testing.T, guard string) *Database {
	file := filepath.Join(t.TempDir(), "blocks.db")
	admin, err := sql.Open("sqlite", file+"?_pragma=foreign_keys(1)&_pragma=recursive_triggers(1)&_pragma=journal_mode(wal)")
	testkit.Must(t, err)
	t.Cleanup(func() { admin.Close() })
	db := &Database{Kind: "sqlite", Guard: guard, Address: file, admin: admin}
	db.install(t, "sqlite:"+file)
	return db
}

// install creates the tables and the guard.
func (db *Database) install(t *testing.T, target string) {
	db.admin.SetMaxOpenConns(1)
	db.exec(t, tables)
	options := []string{"--cooperative"}
	if db.Guard == "enforcing" {
		options = []string{"--table", "items", "--resource", "name"}
	}
	testbin.Run(t, nil, append([]string{testbin.Current(t), "fence", "install", target}, options...)...)
}

func (db *Database) exec(t *testing.T, statements string) {
	t.Helper()
	_, err := db.admin.Exec(statements)
	testkit.Must(t, err)
}

func (db *Database) statement(step, resource string, run, index int) string {
	switch {
	case step == "write":
		return fmt.Sprintf("INSERT INTO items VALUES ('%s', %d, %d, %s)", resource, run, index, isChecked[db.Kind])
	case step == "duplicate", step == "conflict":
		return "INSERT INTO staging VALUES ('" + resource + "')"
	case step == "sql-savepoint":
		return "SAVEPOINT own"
	case step == "sql-undo":
		return "ROLLBACK TO SAVEPOINT own"
	case step == "export":
		return "SELECT pg_export_snapshot()"
	case step == "error":
		return "INSERT INTO no_such_table VALUES (1)"
	case step == "truncate" && db.Kind == "sqlite":
		return "DELETE FROM staging"
	case step == "truncate":
		return "TRUNCATE TABLE staging"
	case step == "stream":
		return "SELECT a.id FROM contended a, contended b"
	case step == "deadlock" && db.Kind == "postgresql":
		return "SELECT deadlock()"
	case step == "deadlock":
		return "UPDATE contended SET n = 1 WHERE id IN (1, 2)"
	case step == "timeout" && db.Kind == "postgresql":
		return "SELECT blocked()"
	case step == "timeout" && db.Kind == "sqlite":
		return "UPDATE contended SET n = (WITH RECURSIVE many AS (SELECT 1 UNION ALL SELECT 1 FROM many LIMIT 1e7) " +
			"SELECT count(*) FROM many)"
	case step == "timeout":
		return "UPDATE contended SET n = 1 WHERE id = 2"
	}
	return ""
}

// evict does what a successor does, without its grace period: it ends any session that has locked the mark, and raises
// the mark. On SQLite, an open transaction keeps the successor out.
func (db *Database) evict(t *testing.T, resource string) {
	claim := "'" + resource + "', 999999999999999"
	switch db.Kind {
	case "postgresql":
		db.exec(t, "SELECT pg_terminate_backend(pid) "+markLocks+"; SELECT fence.enter("+claim+")")
	case "mysql":
		enter := "CALL fence.enter(" + claim + ", NULL); COMMIT"
		if _, busy := db.admin.Exec("BEGIN; SET @fence_wait = 0, @slot = -1; " + enter); busy != nil {
			db.exec(t, "CALL fence.blocker("+claim+", @slot, @session)")
			// The session may have just closed. If KILL fails for another reason, the next statement fails.
			_, _ = db.admin.Exec("KILL @session")
			db.exec(t, enter)
		}
	case "sqlite":
		_, err := db.admin.Exec("BEGIN IMMEDIATE; INSERT INTO fence_claim (resource, token) VALUES (" + claim + "); " +
			"DELETE FROM fence_claim; COMMIT")
		if err != nil && !strings.Contains(err.Error(), "database is locked") {
			t.Fatal(err)
		}
	}
}

// observe adds to a result what the database has saved.
func (db *Database) observe(t *testing.T, resource string, lastRun int, r Result) Result {
	where := " WHERE name = '" + resource + "'"
	row := db.admin.QueryRow("SELECT count(*) = 0, EXISTS (SELECT 1 FROM later" + where + ") FROM staging" + where)
	testkit.Must(t, row.Scan(&r.Truncated, &r.LaterSaved))
	rows, err := db.admin.Query("SELECT run, step, checked FROM items" + where)
	testkit.Must(t, err)
	defer rows.Close()
	r.Saved = map[int]bool{}
	for rows.Next() {
		var run, step int
		var checked bool
		testkit.Must(t, rows.Scan(&run, &step, &checked))
		r.Saved[step], r.Unchecked = true, r.Unchecked || !checked
		r.Repeated = r.Repeated || run < lastRun
	}
	testkit.Must(t, rows.Err())
	return r
}
