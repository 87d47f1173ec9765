package postgres

import (
	"fmt"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/lease"
)

// DefaultLockTimeout is the default of [InstallOptions.LockTimeout].
const DefaultLockTimeout = sqlguard.DefaultLockTimeout

// InstallOptions selects the table to guard; [fence.TableOptions] describes the fields. All tables of a database share
// marks. In PostgreSQL:
//   - Resource must be an immutable expression.
//   - LockTimeout must be whole milliseconds.
//   - After calling fence.maintenance, one of the Maintainers may write without tokens until its transaction ends.
//   - NoTransaction omits BEGIN and COMMIT.
type InstallOptions fence.TableOptions

// check validates the options and fills in defaults.
func (o *InstallOptions) check() error {
	if err := sqlguard.CheckOptions((*fence.TableOptions)(o)); err != nil {
		return err
	}
	if o.LockTimeout == 0 {
		o.LockTimeout = DefaultLockTimeout
	}
	if o.LockTimeout < time.Millisecond || o.LockTimeout > 24*time.Hour || o.LockTimeout%time.Millisecond != 0 {
		return lease.BadRequest("lock-timeout", "must be from 1ms to 24h, in whole milliseconds")
	}
	return nil
}

// Plan returns the SQL that [Install] runs, as UTF-8. Run it with psql -v ON_ERROR_STOP=1 or, with
// [InstallOptions.NoTransaction], inside a migration.
func Plan(options InstallOptions) (string, error) {
	if err := options.check(); err != nil {
		return "", err
	}
	if options.NoTransaction {
		return atlasDelimiter + options.installSQL(), nil
	}
	sql := setEncoding + begin + options.installSQL() + "COMMIT;\n"
	if options.Cooperative {
		return sql, nil
	}
	return sql + "\n" + begin + options.recheckSQL() + "COMMIT;\n", nil
}

// These statements start a script that has its own transaction.
const (
	setEncoding = "SET client_encoding = 'UTF8';\n"
	begin       = "BEGIN ISOLATION LEVEL READ COMMITTED;\n"
)

// atlasDelimiter makes the migration tool Atlas send the whole script as one query, by declaring a statement delimiter
// that never occurs. The script needs a transaction, and Atlas starts none when it replays migrations on its dev
// database. The statements of one query share an implicit transaction.
const atlasDelimiter = "-- atlas:delimiter -- end of the Highwater guard\n\n"

// requireTransaction is SQL that fails unless the script runs inside a transaction. It tests for a transaction-local
// setting that an earlier statement has made, and that is gone under autocommit.
const requireTransaction = `DO $$
BEGIN
  IF pg_catalog.current_setting('fence.saved_lock_timeout') OPERATOR(pg_catalog.=) '' THEN
    RAISE 'fence: this script must run inside a transaction' USING ERRCODE = '25P01',
      HINT = 'Use psql --single-transaction, or print the script without --no-transaction. '
        'For Atlas and other tools, see docs/guards/postgresql-migrations.md.';
  END IF;
END $$;
`

// installSQL creates or upgrades the schema, and guards the table or installs the cooperative guard.
func (o InstallOptions) installSQL() string {
	if o.Cooperative {
		return o.withSchema(o.tableSQL(), o.cooperativeSQL())
	}
	// Switch back to the caller's search path, which is needed to resolve the table's name.
	path := copySetting("search_path", "fence.saved_search_path")
	return o.withSchema(o.tableSQL(), path+o.protectSQL()+";\n"+o.writersSQL())
}

// tableSQL is an expression for the table's OID.
func (o InstallOptions) tableSQL() string {
	if o.Cooperative {
		return "NULL"
	}
	return "pg_catalog.to_regclass(" + literal(o.Table) + ")::pg_catalog.oid"
}

func setTable(oid string) string { return setOID("fence.table", oid) }

// setOID stores the value of an expression in a setting of the transaction. Null becomes the empty string.
func setOID(setting, oid string) string {
	return "SELECT pg_catalog.set_config('" + setting + "', coalesce(" + oid + "::pg_catalog.text, ''), true);\n"
}

// upgradeSQL only upgrades the schema, and so locks no guarded table.
func (o InstallOptions) upgradeSQL() string {
	return o.withSchema("NULL", "SELECT fence._grant_writers('{}'); SELECT fence._warn_of_revoked()")
}

// withSchema creates or upgrades the schema, and then runs statement, which may lock the table whose OID is the value of
// the expression table.
func (o InstallOptions) withSchema(table, statement string) string {
	timeout := lockTimeout(o.LockTimeout)
	return keepingSettings("SET LOCAL " + timeout + setTable(table) + setOID("fence.installing", o.tableSQL()) +
		trust("", true) + o.refusalSQL() + script("upgrade_locks") + dropEvents + schemaSQL() +
		"ALTER FUNCTION fence.enter(text, bigint, text) SET " + timeout +
		"ALTER FUNCTION fence.enter_many(jsonb, text) SET " + timeout +
		statement + ";\n\n" + script("events"))
}

// keepingSettings wraps a script for use inside a migration's transaction. The result fails outside a transaction. At
// its end it restores the settings that the script changes, so that they do not affect the migration's later steps.
func keepingSettings(script string) string {
	var save, restore string
	for _, name := range []string{
		"search_path", "lock_timeout", "client_min_messages", "standard_conforming_strings", "quote_all_identifiers",
	} {
		save += copySetting("fence.saved_"+name, name)
		restore += copySetting(name, "fence.saved_"+name)
	}
	return save + requireTransaction + script + restore
}

// recheckSQL returns SQL to run after the installation has committed. A command such as DISABLE TRIGGER may have been
// waiting for the table during the installation, and the newly created event triggers do not see it. This SQL waits for
// such a command, and repairs the guard if necessary.
func (o InstallOptions) recheckSQL() string {
	return fmt.Sprintf("SET LOCAL %s%s\n WHERE fence._needs_repair(%s::pg_catalog.regclass);\n",
		lockTimeout(o.LockTimeout), o.protectSQL(), literal(o.Table)) + setTable(o.tableSQL()) + o.writersSQL() + ";\n"
}

func (o InstallOptions) protectSQL() string {
	args := []string{
		literal(o.Table) + "::pg_catalog.regclass", literal(o.Resource), literal(string(o.Mode)), array(o.Writers),
	}
	if len(o.Columns) > 0 {
		args = append(args, "columns => "+array(o.Columns))
	}
	if o.AllowInsert {
		args = append(args, "allow_insert => true")
	}
	if len(o.Maintainers) > 0 {
		args = append(args, "maintainers => "+array(o.Maintainers))
	}
	if len(o.Operations) > 0 {
		args = append(args, "operations => "+array(o.Operations))
	}
	if o.Evict || o.NoEvict {
		args = append(args, fmt.Sprint("evict => ", o.Evict))
	}
	return "SELECT fence.protect(" + strings.Join(args, ", ") + ")"
}

func copySetting(to, from string) string {
	return fmt.Sprintf("SELECT pg_catalog.set_config('%s', pg_catalog.current_setting('%s'), true);\n", to, from)
}

// lockTimeout returns the assignment of lock_timeout that completes a SET statement.
func lockTimeout(d time.Duration) string {
	return fmt.Sprintf("lock_timeout = '%dms';\n", d.Milliseconds())
}
