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

// settings are those of the session that installs.
func settings(lockTimeout time.Duration) []string {
	seconds := int(lockTimeout.Seconds())
	return []string{
		"SET NAMES utf8mb4",
		// Also that MariaDB makes no account for a writer with a mistake in its name.
		"SET SESSION sql_mode = CONCAT('" + sqlMode + "' /*M! , ',NO_AUTO_CREATE_USER' */)",
		"SET SESSION autocommit = 1, sql_safe_updates = 0, group_concat_max_len = 1000000",
		fmt.Sprintf("SET SESSION lock_wait_timeout = %d, innodb_lock_wait_timeout = %[1]d", seconds),
	}
}

// alone keeps two installations, and what looks at one, apart until the session ends. After
// a minute it goes on all the same.
const alone = "DO GET_LOCK('fence', 60)"

// onSession does something over a connection of its own, which is then closed: its
// settings are not for others.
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

// transact runs do in a transaction, up to 10 times if it deadlocks with writers that claim several resources.
//
// READ COMMITTED would skip uncommitted marks. One of a prepared transaction could then commit below a new minimum.
func transact(ctx context.Context, conn *sql.Conn, do func(*sql.Tx) error) error {
	for n := 1; ; n++ {
		tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
		if err != nil {
			return err
		}
		if err = do(tx); err == nil {
			err = tx.Commit()
		}
		if tx.Rollback(); n == 10 || number(err) != errDeadlock {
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

// number is the server's of an error, or 0.
func number(err error) uint16 {
	var e *driver.MySQLError
	if errors.As(err, &e) {
		return e.Number
	}
	return 0
}

// Server error numbers.
const (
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

// ignore returns nil if err has one of the numbers.
func ignore(err error, numbers ...uint16) error {
	if slices.Contains(numbers, number(err)) {
		return nil
	}
	return err
}

// explain turns a lock timeout into fence.ErrBusy, and adds a hint to permission errors.
func explain(err error) error {
	if errors.Is(err, fence.ErrBusy) || hint.Of(err) != "" {
		return err
	}
	switch number(err) {
	case errLockTimeout:
		return hint.With(&fence.BusyError{Cause: err}, "highwater fence status TARGET names the sessions that can block")
	case errBinlogTrust:
		return hint.With(err, "turn on log_bin_trust_function_creators in the server's configuration")
	case 1044, 1142, errNoPrivilege, errNoExecute, 1410:
		return hint.With(err, "connect as an administrator; docs/guards/mysql.md lists the required privileges")
	}
	return err
}
