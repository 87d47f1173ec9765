package trace

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/hint"
)

// Postgres describes a PostgreSQL database. It keeps no state in a session, and sends no NOTIFY, so that it works behind
// a pooler, and does not make PREPARE TRANSACTION fail.
func Postgres(db *sql.DB) Database {
	return postgres{pool{db, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL search_path = pg_catalog; " +
		"SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = '" + lockSeconds + "s'"}}
}

type postgres struct{ pool }

const (
	notOwner           = "this role does not own it"
	postgresPrivileges = "connect as a superuser, or as the tables' owner with CREATE on the database"
)

// lock holds an advisory lock in a transaction, which pins a pooler's connection. The transaction has no snapshot, so
// it does not delay VACUUM or CREATE INDEX CONCURRENTLY.
func (p postgres) lock(ctx context.Context) (traceLock, error) {
	tx, err := p.db.BeginTx(ctx, nil)
	if err != nil {
		return traceLock{}, err
	}
	// The lock waits briefly, because the server may not have noticed yet that the previous trace was killed.
	_, err = tx.ExecContext(ctx, p.setup+`; SET LOCAL lock_timeout = '1s';
		SELECT set_config(name, '0', true) FROM pg_settings
		 WHERE name IN ('idle_in_transaction_session_timeout', 'transaction_timeout');
		SELECT pg_advisory_xact_lock(hashtext('highwater'), hashtext('fence trace'))`)
	if err != nil {
		tx.Rollback()
		var server interface{ SQLState() string }
		if errors.As(err, &server) && server.SQLState() == "55P03" {
			err = errRunning
		}
		return traceLock{}, err
	}
	return traceLock{
		ping:    func(ctx context.Context) error { _, err := tx.ExecContext(ctx, "SELECT 1"); return err },
		release: func() { tx.Rollback() },
	}, nil
}

// check implements [Database]. It detects the guard from the system catalog alone, because the user's role may have no
// access to a guard that a superuser installed.
func (p postgres) check(ctx context.Context) (name string, err error) {
	var guarded, mayCreate bool
	err = p.scan(ctx, `SELECT current_database(), has_database_privilege(current_database(), 'CREATE'),
		EXISTS (SELECT FROM pg_views WHERE schemaname = 'fence' AND viewname = 'cooperative')
		OR EXISTS (SELECT FROM pg_trigger WHERE tgname = 'fence_truncate')`, &name, &mayCreate, &guarded)
	switch {
	case err != nil || !guarded:
		return "", cmp.Or(err, errNoGuard)
	case !mayCreate:
		return "", hint.With(errors.New("this role lacks the privilege CREATE on the database"), postgresPrivileges)
	}
	return name, nil
}

const postgresTriggers = `pg_trigger t WHERE t.tgfoid IN (
	SELECT oid FROM pg_proc WHERE proname = 'count_rows' AND pronamespace = to_regnamespace('fence_trace'))`

// tables lists the application's tables. It includes partitions, which need triggers of their own, because a statement
// fires only the triggers of the table that it names. It also reads each trigger's xmin, whose change reveals that the
// trigger was disabled for a while.
func (p postgres) tables(ctx context.Context) (all []table, err error) {
	var t table
	var ancestors string
	err = p.each(ctx, `
		WITH RECURSIVE tree (child, ancestor, distance) AS (
			SELECT inhrelid, inhparent, 1 FROM pg_inherits
			UNION SELECT child, inhparent, distance + 1 FROM pg_inherits JOIN tree ON inhrelid = ancestor)
		SELECT c.oid::regclass::text, n.nspname, c.relname,
		       array_to_string(ARRAY(SELECT ancestor::regclass FROM tree WHERE child = c.oid ORDER BY distance DESC), chr(1)),
		       CASE WHEN NOT (pg_has_role(c.relowner, 'USAGE') AND has_schema_privilege(n.oid, 'USAGE')) THEN '`+notOwner+`'
		            WHEN c.relkind = 'f' OR c.oid IN (SELECT ancestor FROM tree JOIN pg_foreign_table ON ftrelid = child)
		            THEN 'it is a foreign table, or includes one' ELSE '' END,
		       (SELECT coalesce(string_agg(concat(t.oid, '/', t.xmin), ' ' ORDER BY t.oid), '')
		          FROM `+postgresTriggers+` AND t.tgrelid = c.oid)
		  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		 WHERE c.relkind IN ('r', 'p', 'f') AND c.relpersistence <> 't'
		   AND n.nspname NOT IN ('pg_catalog', 'information_schema', 'fence', 'fence_trace') ORDER BY 1`,
		[]any{&t.name, &t.schema, &t.bare, &ancestors, &t.obstacle, &t.triggers}, func() {
			t.ancestors = strings.FieldsFunc(ancestors, func(r rune) bool { return r == '\x01' })
			all = append(all, t)
		})
	return all, err
}

func (postgres) log() string { return "fence_trace.log" }

// postgresFunction is the trigger function that logs whether a statement's rows were written with a token. Writers only
// append to the log table, so they never block or abort each other.
//
// The guard notes a presented token in one of the settings fence.claims_N. This function searches those settings
// itself, because only the guard's owner may call fence._check and fence._slot.
//
// A statement without a token counts even if it changed no row, because it could change rows with other data.
const postgresFunction = `
CREATE FUNCTION fence_trace.count_rows() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE v_rows bigint := 1;
BEGIN
  IF TG_OP <> 'TRUNCATE' THEN SELECT count(*) INTO v_rows FROM changed; END IF;
  IF EXISTS (SELECT FROM generate_series(0, 63) slot
      WHERE nullif(current_setting('fence.claims_' || slot, true), '')::jsonb ->> 'x' = pg_current_xact_id()::text) THEN
    INSERT INTO fence_trace.log (number, with_token) VALUES (TG_ARGV[0]::int, v_rows);
  ELSE
    INSERT INTO fence_trace.log (number, without_token, role, statement) VALUES (TG_ARGV[0]::int, greatest(v_rows, 1),
      coalesce(nullif(current_setting('role'), 'none'), session_user), left(current_query(), 500));
  END IF;
  RETURN NULL;
END $$`

func (postgres) createLog() []string {
	return []string{
		"CREATE SCHEMA fence_trace",
		"CREATE UNLOGGED TABLE fence_trace.log (" + logColumns + ")",
		fmt.Sprintf("INSERT INTO fence_trace.log (number) VALUES (%d)", firstRow),
		postgresFunction,
		"REVOKE ALL ON FUNCTION fence_trace.count_rows FROM PUBLIC",
		// Let every role that can read the guard's tables read the trace's log table too. Otherwise that role's pg_dump
		// would fail during a trace.
		`DO $$ DECLARE v_role regrole; BEGIN
		  FOR v_role IN SELECT r.oid FROM pg_roles r, pg_class c WHERE c.relnamespace = to_regnamespace('fence')
		      AND c.relname = 'settings' AND r.rolname !~ '^pg_' AND has_table_privilege(r.oid, c.oid, 'SELECT') LOOP
		    EXECUTE format('GRANT USAGE ON SCHEMA fence_trace TO %1$s; GRANT SELECT ON fence_trace.log TO %1$s', v_role);
		  END LOOP;
		END $$`,
	}
}

func (postgres) dropLog() []string {
	return []string{
		"DROP FUNCTION IF EXISTS fence_trace.count_rows", "DROP TABLE IF EXISTS fence_trace.log",
		"DROP SCHEMA IF EXISTS fence_trace",
	}
}

func (postgres) createTriggers(t table, first int) (all []string) {
	const newRows, oldRows = "REFERENCING NEW TABLE changed", "REFERENCING OLD TABLE changed"
	rows := map[string]string{"insert": newRows, "update": newRows, "delete": oldRows}
	for i, operation := range operations {
		// ENABLE ALWAYS makes the trigger fire even in sessions that have set session_replication_role, as bulk loaders
		// do.
		all = append(all, fmt.Sprintf(`CREATE TRIGGER %s AFTER %s ON %s %s EXECUTE FUNCTION fence_trace.count_rows(%d);
			ALTER TABLE ONLY %[3]s ENABLE ALWAYS TRIGGER %[1]s`, triggerName(first+i), operation, t.name, rows[operation], first+i))
	}
	return all
}

func (postgres) objects() string {
	return `SELECT t.tgrelid::regclass::text, format('DROP TRIGGER %I ON %s', t.tgname, t.tgrelid::regclass)
		FROM ` + postgresTriggers + ` UNION ALL SELECT 'fence_trace.log', ''
		FROM pg_proc WHERE proname = 'count_rows' AND pronamespace = to_regnamespace('fence_trace')`
}
