package postgres

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
)

// These queries read the options with which a guard was installed. They work with any version of the guard, and even if
// some of its objects are missing.
var (
	lockTimeoutSQL = `
		select substring(c from '^lock_timeout=(.*)')::interval as timeout from pg_proc f, unnest(f.proconfig) c
		 where f.pronamespace = to_regnamespace('fence') and f.proname = 'enter' and c ~ '^lock_timeout='`

	// entrySQL reads a table's stored options, given an expression for its OID. If nothing is stored under that OID, it
	// reads the options that are stored under the table's name, which a former table of that name has left.
	//
	// The column writers lists the roles that may present tokens. It is null if the list was the default, all roles
	// that may write to the table, so that a reinstallation derives the list from the grants again. Only writersSQL
	// records whether the list was the default. Without that record, as after an earlier release or a direct call of
	// fence.protect, a list counts as the default if it has the table's owner and only roles that may write to the
	// table.
	entrySQL = `
		select p.resource, p.mode, x.guarded_columns, x.allow_insert is true as allow_insert,
		       nullif(x.maintainers, '{}') as maintainers, x.evict is false as no_evict,
		       (` + script("operations") + `) as operations,
		       case when array_lower(p.writers, 1) = ` + defaultWriters + ` then null
		         when array_lower(p.writers, 1) = ` + namedWriters + ` then e.writers
		         when pg_get_userbyid(c.relowner) <> all (p.writers) or exists (select from unnest(e.writers) w
		         where not has_any_column_privilege(w, c.oid, 'INSERT, UPDATE')
		           and not has_table_privilege(w, c.oid, 'DELETE, TRUNCATE')) then e.writers end as writers
		  from pg_class c join pg_namespace n on n.oid = c.relnamespace, fence.protected p,
		       lateral (select array(select w from unnest(p.writers) w
		                              where w = 'public' or to_regrole(quote_ident(w)) is not null)) e (writers),
		       jsonb_to_record(to_jsonb(p))
		         x (guarded_columns text[], allow_insert boolean, maintainers text[], evict boolean)
		 where c.oid = %s and p.rel = p.root and (p.rel = c.oid or p.relname = format('%%I.%%I', n.nspname, c.relname))
		 order by p.rel = c.oid desc limit 1`
)

// A table's writers, the roles that may present tokens, are stored in a PostgreSQL array, whose first index can be any
// number. These constants are first indexes that record whether the user named the writers, or they are the default.
// The guard's functions ignore the first index. fence.protect resets it to 1 whenever it stores a new list, so the
// record never describes an outdated list.
const (
	namedWriters   = "0"
	defaultWriters = "2"
)

// writersSQL records, after fence.protect, whether the table's writers were named or are the default.
func (o InstallOptions) writersSQL() string {
	first := defaultWriters
	if len(o.Writers) > 0 {
		first = namedWriters
	}
	return fmt.Sprintf(`SET LOCAL search_path = pg_catalog, pg_temp;
UPDATE fence.protected SET writers = format('[%[1]s:%%s]=%%s', %[1]s + cardinality(writers) - 1, writers)::text[]
 WHERE root::oid = %[2]s AND array_lower(writers, 1) = 1`, first, tableOID)
}

// readableSQL tests whether the stored options can be read. It is false if there is no guard, or if the installation is
// going to refuse this role.
const readableSQL = `current_setting('fence.there')::boolean
	and (select pg_has_role(nspowner, 'USAGE') from pg_namespace where nspname = 'fence')`

// stored returns the options of the earlier installation that o replaces.
func (o InstallOptions) stored(ctx context.Context, conn *pgx.Conn) (s sqlguard.Stored, err error) {
	err = transact(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Conn().PgConn().Exec(ctx, o.preamble()).ReadAll(); err != nil {
			return err
		}
		var readable, hasEntries bool
		if err := tx.QueryRow(ctx, "select "+readableSQL).Scan(&readable); err != nil || !readable {
			return err
		}
		var cooperative, noEvict bool
		err := tx.QueryRow(ctx, `select coalesce((`+lockTimeoutSQL+`), '0'), to_regclass('fence.protected') is not null,
			to_regclass('fence.cooperative') is not null, to_regclass('fence.cooperative_no_evict') is not null`,
		).Scan(&s.LockTimeout, &hasEntries, &cooperative, &noEvict)
		if o.Cooperative {
			s.Found, s.NoEvict = cooperative, noEvict
		}
		if err != nil || o.Cooperative || !hasEntries {
			return err
		}
		err = tx.QueryRow(ctx, fmt.Sprintf(entrySQL, tableOID)).Scan(
			&s.Resource, &s.Mode, &s.Columns, &s.AllowInsert, &s.Maintainers, &s.NoEvict, &s.Operations, &s.Writers)
		s.Found = err == nil
		if err == pgx.ErrNoRows {
			return nil
		}
		return err
	})
	return s, err
}

// tableOID is SQL for the OID of the table that is being installed or uninstalled, or null.
const tableOID = "nullif(current_setting('fence.table'), '')::oid"

// preamble returns the SQL with which an installation begins, for use before reading the stored options. It sets the
// lock timeout, resolves the table's name, and fails if the schema fence belongs to an untrusted role.
func (o InstallOptions) preamble() string {
	return "SET LOCAL " + lockTimeout(o.LockTimeout) + setTable(o.tableSQL()) + trust("", true)
}

// refusalSQL returns SQL that makes an installation script fail instead of resetting an option that the user wants to
// keep (o.Keep). A script cannot adopt stored values, so it fails if such an option is stored with a value other than
// its default.
func (o InstallOptions) refusalSQL() string {
	queries := map[fence.Keep]string{
		fence.KeepLockTimeout: fmt.Sprintf("SELECT FROM (%s) t WHERE timeout <> '%dms'",
			lockTimeoutSQL, DefaultLockTimeout/time.Millisecond),
		fence.KeepNoEvict: "SELECT WHERE to_regclass('fence.cooperative_no_evict') IS NOT NULL",
	}
	entry := "NULL;"
	if !o.Cooperative {
		entry = "SELECT to_jsonb(e) INTO entry FROM (" + fmt.Sprintf(entrySQL, tableOID) + ") e;"
		for keep, condition := range map[fence.Keep]string{
			fence.KeepMode:        "'mode' = 'report'",
			fence.KeepOperations:  "'operations' IS NOT NULL",
			fence.KeepColumns:     "'guarded_columns' IS NOT NULL",
			fence.KeepAllowInsert: "'allow_insert' = 'true'",
			fence.KeepMaintainers: "'maintainers' IS NOT NULL",
			fence.KeepWriters:     "'writers' IS NOT NULL",
			fence.KeepNoEvict:     "'no_evict' = 'true'",
		} {
			queries[keep] = "SELECT WHERE entry ->> " + condition
		}
	}
	var checks strings.Builder
	for _, r := range sqlguard.Refusals(o.Keep, queries) {
		fmt.Fprintf(&checks, "  IF EXISTS (%s) THEN\n    RAISE %s USING ERRCODE = 'TF005';\n  END IF;\n",
			r.Query, literal("fence refused: "+r.Message))
	}
	if checks.Len() == 0 {
		return ""
	}
	return fmt.Sprintf(`DO $$
DECLARE entry jsonb;
BEGIN
  IF NOT (%s) THEN RETURN; END IF;
  IF to_regclass('fence.protected') IS NOT NULL THEN %s END IF;
%sEND $$;
`, readableSQL, entry, checks.String())
}
