package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/sqlprobe"
	"github.com/highwater/highwater/internal/hint"
)

// Prober connects the conformance check to a database. It writes to scratch tables in the schema fence_verify,
// which it creates on first use and drops in Close, and runs the user's own statements. It reconnects after a
// server restart.
type Prober struct {
	core
	config *pgx.ConnConfig
	conn   *pgx.Conn
	locker *pgx.Conn // holds the lock that excludes other conformance checks
	server int       // the server's version, such as 150018
	made   bool
}

// core provides the Prober's methods that are the same for all SQL databases.
type core = sqlprobe.Core

// Probe connects to a database that has a guard. The Prober's writes require the permissions of [Install], and fail
// with [fence.ErrBusy] while another conformance check is running in the database.
func Probe(ctx context.Context, config *pgx.ConnConfig) (*Prober, error) {
	p := &Prober{config: config}
	var super bool
	err := p.query(ctx, "select current_setting('server_version_num')::int, current_setting('is_superuser') = 'on'",
		nil, &p.server, &super)
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	p.core = sqlprobe.New(sqlprobe.Driver{
		Table: "fence_verify.probe", Paths: writePaths(p.server, super),
		Create: p.create, Begin: p.begin, Query: p.ownQuery, Translate: fence.Translate,
		Denied: func(err error) bool {
			e, ok := errors.AsType[*pgconn.PgError](err)
			return ok && (strings.HasPrefix(e.Code, "TF") || e.Code == "42501")
		},
	})
	return p, nil
}

func (p *Prober) connection(ctx context.Context) (*pgx.Conn, error) {
	if p.conn != nil && !p.conn.IsClosed() {
		return p.conn, nil
	}
	conn, err := Connect(ctx, p.config)
	if err != nil {
		return nil, err
	}
	p.conn = conn
	if !p.made {
		return conn, nil
	}
	return conn, p.lock(ctx)
}

// lock excludes other conformance checks from the database. It keeps a transaction open, because behind a pooler a
// session lock would stay with a shared server connection.
func (p *Prober) lock(ctx context.Context) (err error) {
	p.unlock(ctx)
	if p.locker, err = Connect(ctx, p.config); err != nil {
		return err
	}
	results, err := p.locker.PgConn().Exec(ctx, `
		begin isolation level read committed;
		set local idle_in_transaction_session_timeout = 0;
		select where pg_catalog.pg_try_advisory_xact_lock(1717921379, -2)`).ReadAll()
	if err == nil && results[2].CommandTag.RowsAffected() == 0 {
		err = fmt.Errorf("%w: another conformance check is running in this database", fence.ErrBusy)
	}
	return err
}

func (p *Prober) unlock(ctx context.Context) {
	if p.locker != nil {
		// Release the lock explicitly. Closing the connection would release it too, but the server may be slow to
		// notice that.
		p.locker.Exec(ctx, "rollback")
		p.locker.Close(ctx)
		p.locker = nil
	}
}

// create creates the scratch tables on first use.
func (p *Prober) create(ctx context.Context) error {
	conn, err := p.connection(ctx)
	if err != nil || p.made {
		return err
	}
	if err := CheckWritable(ctx, conn); err != nil {
		return err
	}
	if err := p.lock(ctx); err != nil {
		return err
	}
	tx, err := conn.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback(context.WithoutCancel(ctx))
	if err := p.drop(ctx, tx); err != nil { // remove the leftovers of a conformance check that was killed
		return err
	}
	var publication string
	err = tx.QueryRow(ctx, `select coalesce(min(pubname), '') from pg_catalog.pg_publication_tables
		where schemaname = 'fence' and tablename = 'protected'`).Scan(&publication)
	if err != nil {
		return err
	}
	if publication != "" {
		return hint.With(fmt.Errorf("publication %s would replicate the check and stop its subscribers", publication),
			"use --static, or check a copy of the database")
	}
	if _, err := tx.Conn().PgConn().Exec(ctx, script("probe")).ReadAll(); err != nil {
		return explain(err)
	}
	if err := tx.Commit(ctx); err != nil {
		return err
	}
	p.made = true
	return nil
}

func (p *Prober) drop(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Conn().PgConn().Exec(ctx, script("probe_drop")).ReadAll()
	return err
}

// About describes the guard and who can write the guarded tables.
func (p *Prober) About(ctx context.Context) (a conform.About, err error) {
	err = p.read(ctx, func(tx pgx.Tx) error {
		report, err := inspect(ctx, tx)
		if err != nil {
			return err
		}
		a.Level, a.Findings, a.Cooperative = report.Level, report.Findings, report.Cooperative
		var version, database string
		err = tx.QueryRow(ctx, "select current_setting('server_version'), current_database()").Scan(&version, &database)
		if err != nil {
			return err
		}
		a.Server, a.Marks = "PostgreSQL "+version, "table fence.high_water of the database "+database
		rows, err := tx.Query(ctx, script("access"))
		if err != nil {
			return err
		}
		a.Access, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (x conform.Access, err error) {
			return x, row.Scan(&x.Who, &x.What, &x.May)
		})
		if err != nil || p.server < 150000 { // before version 15, only superusers could set session_replication_role
			return err
		}
		if rows, err = tx.Query(ctx, `select rolname::text from pg_roles
			where rolcanlogin and not rolsuper
			  and has_parameter_privilege(oid, 'session_replication_role', 'SET') order by 1`); err != nil {
			return err
		}
		roles, err := pgx.CollectRows(rows, pgx.RowTo[string])
		for _, role := range roles {
			a.Findings = append(a.Findings, fence.Finding{Effect: fence.Note, Subject: role,
				Text: "may set session_replication_role, which disables ordinary triggers but not the guard's"})
		}
		return err
	})
	return a, err
}

// begin implements [sqlprobe.Driver].
func (p *Prober) begin(ctx context.Context, purpose string, tokens []fence.Token) (sqlprobe.Tx, error) {
	conn, err := Connect(ctx, p.config)
	if err != nil {
		return nil, err
	}
	tx := probeTx{conn}
	_, err = conn.Exec(ctx, "begin isolation level read committed")
	for _, t := range tokens {
		if err == nil {
			_, err = conn.Exec(ctx, "select fence.enter($1, $2, $3)", t.Resource, t.Number, t.Holder)
		}
	}
	if err == nil && purpose != "" {
		_, err = conn.Exec(ctx, builtinSearchPath)
	}
	return tx, err
}

// probeTx is a connection with an open transaction. The connection is closed when the transaction ends.
type probeTx struct{ *pgx.Conn }

func (tx probeTx) Run(ctx context.Context, s conform.Statement) (int64, error) {
	r := execute(ctx, tx.Conn, s)
	return r.CommandTag.RowsAffected(), r.Err
}

func (tx probeTx) Commit(ctx context.Context) error {
	defer tx.Close(context.WithoutCancel(ctx))
	_, err := tx.Exec(ctx, "commit")
	if err != nil && ctx.Err() == nil && tx.IsClosed() {
		return fmt.Errorf("%w: %w", fence.ErrEvicted, err)
	}
	return err
}

func (tx probeTx) Abort(ctx context.Context) error {
	defer tx.Close(context.WithoutCancel(ctx))
	_, err := tx.Exec(ctx, "rollback")
	return err
}

// Query runs the user's statement in a read-only transaction, and returns its first value.
func (p *Prober) Query(ctx context.Context, statement conform.Statement) (string, error) {
	conn, err := p.connection(ctx)
	if err != nil {
		return "", err
	}
	tx, err := conn.BeginTx(ctx, pgx.TxOptions{AccessMode: pgx.ReadOnly})
	if err != nil {
		return "", err
	}
	defer tx.Rollback(context.WithoutCancel(ctx))
	return firstValue(execute(ctx, conn, statement))
}

func firstValue(r *pgconn.Result) (string, error) {
	if r.Err != nil || len(r.Rows) == 0 {
		return "", r.Err
	}
	return string(r.Rows[0][0]), nil
}

// execute sends parameters and reads results as text, so that the server infers their types.
func execute(ctx context.Context, conn *pgx.Conn, s conform.Statement) *pgconn.Result {
	args := make([][]byte, len(s.Args))
	for i, a := range s.Args {
		if a != nil {
			args[i] = []byte(a.(string))
		}
	}
	text := s.Text(func(n int) string { return fmt.Sprintf("$%d", n) })
	return conn.PgConn().ExecParams(ctx, text, args, nil, nil, nil).Read()
}

func (p *Prober) ownQuery(ctx context.Context, s conform.Statement) (value string, err error) {
	err = p.read(ctx, func(tx pgx.Tx) error {
		value, err = firstValue(execute(ctx, tx.Conn(), s))
		return err
	})
	return value, err
}

// Evicts implements [conform.Evicter].
func (p *Prober) Evicts(ctx context.Context) (evicts bool, err error) {
	err = p.query(ctx, evictsSQL, nil, &evicts)
	return evicts, err
}

// Mark returns a resource's mark, or the minimum mark if it has none.
func (p *Prober) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	var m fence.Mark
	err := p.query(ctx, `select coalesce(h.token, s.least), coalesce(h.holder, '') from fence.settings s
		left join fence.high_water h on h.resource = $1 collate "C"`, []any{resource}, &m.Number, &m.Holder)
	return m, err
}

// RaisedBy returns the login role that raised a resource's mark, and the tables in which the resource's rows were
// written since. wrote is nil if the rows were deleted, or cannot all be read within 2 seconds.
func (p *Prober) RaisedBy(ctx context.Context, resource string) (role string, wrote []string, err error) {
	var xid string
	var tables []string
	err = p.query(ctx, `select coalesce(min(raised_by), ''), coalesce(min(xmin::text), ''),
			array(select relname from fence.protected where rel = root order by 1)
		from fence.high_water where resource = $1 collate "C"`, []any{resource}, &role, &xid, &tables)
	if err != nil || xid == "" {
		return role, nil, err
	}
	until := time.Now().Add(2 * time.Second)
	written := fmt.Sprintf("select distinct tableoid::text from %%[1]s fence_new "+
		`where age(xmin) <= age('%s'::xid) and (%%[2]s) collate "C" = %s`,
		xid, strings.ReplaceAll(literal(resource), "%", "%%"))
	for _, table := range tables {
		parts, err := rowsOf(ctx, p.config, table, written, time.Until(until))
		if err != nil {
			return role, nil, ctx.Err()
		}
		var names []string
		err = p.query(ctx, `select array(select relname from fence.protected
			where rel::oid::text = any ($1) or relname = $2 and $1 <> '{}' order by 1)`, []any{parts, table}, &names)
		if err != nil {
			return role, nil, err
		}
		wrote = append(wrote, names...)
	}
	if wrote != nil {
		// The conformance report lists a superuser's write access under the name "every table" (see access.sql). Add
		// that name to the written tables, so that the report shows a superuser's access as tested too.
		wrote = append(wrote, "every table")
	}
	return role, wrote, nil
}

func (p *Prober) query(ctx context.Context, sql string, args []any, into ...any) error {
	return p.read(ctx, func(tx pgx.Tx) error { return tx.QueryRow(ctx, sql, args...).Scan(into...) })
}

func (p *Prober) read(ctx context.Context, do func(pgx.Tx) error) error {
	conn, err := p.connection(ctx)
	if err != nil {
		return err
	}
	return read(ctx, conn, do)
}

// Close drops the scratch tables, and the marks of the resources that are reserved for the conformance check.
func (p *Prober) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	defer p.unlock(ctx)
	if !p.made {
		if p.conn == nil {
			return nil
		}
		return p.conn.Close(ctx)
	}
	conn, err := p.connection(ctx)
	if err != nil {
		return fmt.Errorf("the schema fence_verify stays until the next check: %w", err)
	}
	defer conn.Close(ctx)
	return transact(ctx, conn, func(tx pgx.Tx) error { return p.drop(ctx, tx) })
}
