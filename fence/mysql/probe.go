package mysql

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"

	driver "github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/internal/sqlprobe"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// Prober is the conformance check's target for a server. It creates the scratch database fence_verify at the
// first write, and drops it on Close.
type Prober struct {
	core
	db       *sql.DB   // opens a new connection for every write
	conn     *sql.Conn // for setup and cleanup; holds the lock that excludes other conformance checks
	created  bool
	database string // the user's database, if the configuration names one
}

// core provides the Prober's methods that are the same for all SQL databases.
type core = sqlprobe.Core

// Probe connects to a server that has a guard, as an administrator. The Prober's writes fail with [fence.ErrBusy] while
// another conformance check is running on the server.
func Probe(ctx context.Context, config *driver.Config) (*Prober, error) {
	config = config.Clone()
	config.MultiStatements = true // one of the tested write paths sends several statements in one query
	config.Params = maps.Clone(config.Params)
	if config.Params == nil {
		config.Params = map[string]string{}
	}
	// Turn autocommit on. With it off, MariaDB's guard takes any SET statement for the end of the transaction, and
	// forgets the presented tokens.
	config.Params["autocommit"] = "1"
	config.Params["sql_safe_updates"] = "0"
	connector, err := driver.NewConnector(config)
	if err != nil {
		return nil, err
	}
	p := &Prober{db: sql.OpenDB(connector), database: scopeOf(config.DBName)}
	p.db.SetMaxIdleConns(-1)
	var localInfile bool
	conn, err := p.connection(ctx)
	if err == nil {
		err = installed(ctx, conn)
	}
	if err == nil {
		err = conn.QueryRowContext(ctx, "SELECT @@local_infile").Scan(&localInfile)
	}
	if err != nil {
		return nil, errors.Join(explain(err), p.Close())
	}
	p.core = sqlprobe.New(sqlprobe.Driver{
		Table: probed.String(), Paths: writePaths(localInfile),
		Create: p.create, Begin: p.begin, Query: p.Query, Translate: fencemysql.Translate,
		Denied: func(err error) bool {
			e, ok := errors.AsType[*driver.MySQLError](err)
			return ok && (string(e.SQLState[:2]) == "TF" || e.Number == 1142 || e.Number == 1143 || e.Number == errNoExecute)
		},
		Retry: func(err error) bool { return errorNumber(err) == errDeadlock || errorNumber(err) == errOutdated },
	})
	return p, nil
}

// connection returns p.conn, and reconnects after a server restart.
func (p *Prober) connection(ctx context.Context) (*sql.Conn, error) {
	if p.conn != nil {
		if p.conn.PingContext(ctx) == nil {
			return p.conn, nil
		}
		p.conn.Close()
		p.conn = nil
	}
	conn, err := p.db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	if err := run(ctx, conn, settings(DefaultLockTimeout)...); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	p.conn = conn
	if p.created {
		err = p.lock(ctx)
	}
	return conn, err
}

// lock takes a named lock that excludes other conformance checks until the connection closes. It waits briefly, because
// the server may not have noticed yet that the previous check has disconnected.
func (p *Prober) lock(ctx context.Context) error {
	var mine bool
	if err := p.conn.QueryRowContext(ctx, "SELECT GET_LOCK('fence_verify', 2)").Scan(&mine); err != nil {
		return err
	}
	if !mine {
		return fmt.Errorf("%w: another conformance check is running on this server", fence.ErrBusy)
	}
	return nil
}

//go:embed sql/probe.sql
var probeSQL string

var probed = table{"fence_verify", "probe"}

// create creates the scratch table on first use.
func (p *Prober) create(ctx context.Context) error {
	conn, err := p.connection(ctx)
	if err != nil || p.created {
		return err
	}
	if err := writable(ctx, conn); err != nil {
		return err
	}
	if err := p.lock(ctx); err != nil {
		return err
	}
	if err := p.drop(ctx, conn); err != nil { // remove the leftovers of a conformance check that was killed
		return err
	}
	if err := run(ctx, conn, strings.Split(strings.TrimSuffix(strings.TrimSpace(probeSQL), ";"),
		";\n\n")...); err != nil {
		return explain(err)
	}
	p.created = true
	registered, err := protected(ctx, conn)
	if err != nil {
		return explain(err)
	}
	if cooperative, tables := installations(registered, p.database); cooperative && !tables {
		// The database has only a cooperative guard, so leave the scratch table without triggers, like the
		// application's tables.
		return nil
	}
	if err := guardScratch(ctx, conn, guarded{table: probed, resource: "resource"}); err != nil {
		return err
	}
	// Register the table, so that Verify inspects it too.
	return explain(run(ctx, conn, "INSERT INTO fence.protected VALUES ('fence_verify', 'probe', 'resource')"))
}

// guardScratch creates the guard's triggers on a scratch table of the conformance check. It leaves the guard's
// procedures as they are installed.
func guardScratch(ctx context.Context, conn *sql.Conn, g guarded) error {
	triggers, err := g.triggers()
	if err != nil {
		return err
	}
	all := []string{"USE " + quote(g.schema), g.grantToOwner()}
	for _, s := range append(triggers, g.dropExemptTriggers()...) {
		if s.creates != nil {
			all = append(all, s.creates.drop())
		}
		all = append(all, s.sql)
	}
	return explain(run(ctx, conn, all...))
}

func (p *Prober) drop(ctx context.Context, conn *sql.Conn) error {
	if err := errors.Join(probed.unguard(ctx, conn), dropExempt(ctx, conn)); err != nil {
		return explain(err)
	}
	// List the scratch resources' marks first, and then delete each by its key. A DELETE that scans all marks would
	// wait for every writer, and block them.
	marks, err := sqlrows.Texts(ctx, conn, "SELECT resource FROM fence.high_water "+
		"WHERE resource = 'fence-verify' OR LEFT(resource, 13) = 'fence-verify/'")
	if err != nil {
		return explain(err)
	}
	for _, name := range marks {
		if _, err := conn.ExecContext(ctx, "DELETE FROM fence.high_water WHERE resource = ?", name); err != nil {
			return explain(err)
		}
	}
	return explain(run(ctx, conn, "DROP DATABASE IF EXISTS fence_verify"))
}

// About describes the guard and who can write the guarded tables.
func (p *Prober) About(ctx context.Context) (conform.About, error) {
	a := conform.About{Marks: "table high_water of the database fence"}
	report, err := Verify(ctx, p.db)
	if err != nil {
		return a, err
	}
	a.Level, a.Findings, a.Cooperative = report.Level, report.Findings, report.Cooperative
	conn, err := p.connection(ctx)
	if err != nil {
		return a, err
	}
	var version string
	if err := conn.QueryRowContext(ctx, "SELECT VERSION()").Scan(&version); err != nil {
		return a, err
	}
	number, rest, _ := strings.Cut(version, "-")
	a.Server = "MySQL " + number
	if strings.Contains(rest, "MariaDB") {
		a.Server = "MariaDB " + number
	}
	a.Access, err = access(ctx, conn)
	return a, err
}

// Query runs the user's statement in a read-only transaction, and returns its first value.
func (p *Prober) Query(ctx context.Context, statement conform.Statement) (string, error) {
	tx, err := p.db.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return "", err
	}
	defer tx.Rollback()
	return sqlprobe.FirstValue(ctx, tx, statement)
}

// begin implements [sqlprobe.Driver].
func (p *Prober) begin(ctx context.Context, _ string, tokens []fence.Token) (sqlprobe.Tx, error) {
	// Ignore the cancellation of ctx, because the transaction can stay open after this call has returned.
	tx, err := p.db.BeginTx(context.WithoutCancel(ctx), nil)
	if err != nil {
		return nil, err
	}
	return probeTx{sqlprobe.SQLTx{Tx: tx}}, fencemysql.Enter(ctx, tx, tokens...)
}

type probeTx struct{ sqlprobe.SQLTx }

func (tx probeTx) Commit(context.Context) error {
	err := tx.Tx.Commit()
	if _, gone := errors.AsType[*net.OpError](err); gone || errorNumber(err) == errKilled ||
		errors.Is(err, driver.ErrInvalidConn) || errors.Is(err, sqldriver.ErrBadConn) {
		return fmt.Errorf("%w: %w", fence.ErrEvicted, err)
	}
	return err
}

// Evicts reports whether eviction is on.
func (p *Prober) Evicts(ctx context.Context) (bool, error) {
	off, err := sqlrows.Texts(ctx, p.db, "SELECT 1 FROM fence.no_evict")
	// A guard before version 3 has no table fence.no_evict, and cannot evict.
	return err == nil && len(off) == 0, explain(ignore(err, errNoTable))
}

// Mark returns the mark of a resource, or the minimum mark if it has none.
func (p *Prober) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	return Mark(ctx, p.db, resource)
}

// RaisedBy returns the account that raised a resource's mark. The guard records only the user and the client's host, so
// this looks up the account that matches them.
func (p *Prober) RaisedBy(ctx context.Context, resource string) (who string, wrote []string, err error) {
	names, err := sqlrows.Texts(ctx, p.db, `SELECT IFNULL((SELECT CONCAT(u.User, '@', u.Host) FROM mysql.user u
			WHERE u.User = SUBSTRING_INDEX(h.raised_by, '@', 1) AND SUBSTRING_INDEX(h.raised_by, '@', -1) LIKE u.Host
			ORDER BY u.Host LIKE '%!%%' ESCAPE '!', u.Host DESC LIMIT 1), h.raised_by)
		FROM fence.high_water h WHERE h.resource = ?`, resource)
	return strings.Join(names, ""), nil, explain(err)
}

// Close drops the scratch database, and the marks of the resources that are reserved for the conformance check.
func (p *Prober) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*DefaultLockTimeout)
	defer cancel()
	var err error
	if p.created {
		var conn *sql.Conn
		if conn, err = p.connection(ctx); err == nil {
			err = p.drop(ctx, conn)
		}
		if err != nil {
			err = fmt.Errorf("could not drop the database fence_verify: %w", err)
		}
	}
	if p.conn != nil {
		err = errors.Join(err, p.conn.Close())
	}
	return errors.Join(err, p.db.Close())
}
