package mysql

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
)

// settings returns the statements that configure an installer's session.
func settings(lockTimeout time.Duration) []string {
	seconds := int(lockTimeout.Seconds())
	return []string{
		"SET NAMES utf8mb4",
		// NO_AUTO_CREATE_USER keeps MariaDB from creating an account for a misspelled writer.
		"SET SESSION sql_mode = CONCAT('" + sqlMode + "' /*M! , ',NO_AUTO_CREATE_USER' */)",
		"SET SESSION autocommit = 1, sql_safe_updates = 0, group_concat_max_len = 1000000",
		fmt.Sprintf("SET SESSION lock_wait_timeout = %d, innodb_lock_wait_timeout = %[1]d", seconds),
	}
}

// lockInstallers excludes other installations and inspections until the session ends. After waiting a minute, the
// session continues without the lock.
const lockInstallers = "DO GET_LOCK('fence', 60)"

// onSession runs do on a dedicated connection, and discards it afterwards because its settings have changed.
func onSession(ctx context.Context, db *sql.DB, lockTimeout time.Duration, do func(*sql.Conn) error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Raw(func(any) error { return sqldriver.ErrBadConn })
	for _, s := range settings(lockTimeout) {
		if _, err := conn.ExecContext(ctx, s); err != nil {
			return err
		}
	}
	return explain(do(conn))
}

// change runs do on a dedicated connection, like onSession, for a command that writes. It refuses a read-only server.
func change(ctx context.Context, db *sql.DB, lockTimeout time.Duration, do func(*sql.Conn) error) error {
	return onSession(ctx, db, lockTimeout, func(conn *sql.Conn) error {
		if err := writable(ctx, conn); err != nil {
			return err
		}
		return do(conn)
	})
}

// transact runs do in a transaction. It makes up to 10 attempts, because it can deadlock with writers that lock several
// marks.
//
// It uses REPEATABLE READ, in which an UPDATE of all marks waits for the marks that other transactions have not
// committed. READ COMMITTED would skip them, and a prepared (XA) transaction could then commit a mark below the new
// minimum mark.
func transact(ctx context.Context, conn *sql.Conn, do func(*sql.Tx) error) error {
	for n := 1; ; n++ {
		tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
		if err != nil {
			return err
		}
		if err = do(tx); err == nil {
			err = tx.Commit()
		}
		tx.Rollback()
		if n == 10 || errorNumber(err) != errDeadlock {
			return err
		}
	}
}

func run(ctx context.Context, conn *sql.Conn, statements ...string) error {
	for _, s := range statements {
		if _, err := conn.ExecContext(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// errorNumber returns the server's error number, or 0.
func errorNumber(err error) uint16 {
	if e, ok := errors.AsType[*driver.MySQLError](err); ok {
		return e.Number
	}
	return 0
}

// Server error numbers.
const (
	errOutdated     = 1020
	errNoDatabase   = 1049
	errNoGrant      = 1141
	errNoTable      = 1146
	errNoTableGrant = 1147
	errLockTimeout  = 1205
	errDeadlock     = 1213
	errNoPrivilege  = 1227
	errNoProcedure  = 1305
	errNoTrigger    = 1360
	errNoExecute    = 1370
	errBinlogTrust  = 1419
	errKilled       = 1927
)

// ignore returns nil if err has one of the given server error numbers, and otherwise err.
func ignore(err error, numbers ...uint16) error {
	if slices.Contains(numbers, errorNumber(err)) {
		return nil
	}
	return err
}

// explain turns a lock timeout into fence.ErrBusy, and adds a hint to permission errors.
func explain(err error) error {
	if errors.Is(err, fence.ErrBusy) || hint.Of(err) != "" {
		return err
	}
	switch errorNumber(err) {
	case errLockTimeout:
		return hint.With(&fence.BusyError{Cause: err}, "highwater fence status TARGET names the sessions that can block")
	case errBinlogTrust:
		return hint.With(err, "turn on log_bin_trust_function_creators while you run this command; it applies to every user")
	case 1044, 1142, errNoPrivilege, errNoExecute, 1410:
		return hint.With(err, "connect as an administrator; docs/guards/mysql.md lists the required privileges")
	}
	return err
}
