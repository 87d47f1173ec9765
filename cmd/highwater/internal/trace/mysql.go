package trace

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	driver "github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// MySQL describes the default database of a MariaDB or MySQL connection.
func MySQL(db *sql.DB) Database {
	return mysql{pool{db, "SET SESSION sql_mode = 'NO_ENGINE_SUBSTITUTION', lock_wait_timeout = " + lockSeconds}}
}

type mysql struct{ pool }

func (m mysql) lock(ctx context.Context) (traceLock, error) {
	var name string
	if err := m.scan(ctx, "SELECT IFNULL(DATABASE(), '')", &name); err != nil {
		return traceLock{}, err
	}
	if name == "" || name == "fence" {
		return traceLock{}, lease.BadRequest("TARGET", "must include the application's database")
	}
	conn, err := m.db.Conn(ctx)
	if err != nil {
		return traceLock{}, err
	}
	// The lock waits briefly, because the server may not have noticed yet that the previous trace was killed.
	lock := fmt.Sprint("fence_trace_", crc32.ChecksumIEEE([]byte(name)))
	var mine bool
	if err := conn.QueryRowContext(ctx, "SELECT GET_LOCK(?, 1)", lock).Scan(&mine); err != nil || !mine {
		conn.Close()
		return traceLock{}, cmp.Or(err, errRunning)
	}
	return traceLock{ping: conn.PingContext, release: func() { conn.Close(); m.reconnect() }}, nil
}

// check returns the database's name. It fails if there is no guard, or if the user lacks a privilege that a trace
// needs. Without those privileges, the triggers would make writes fail, or the log table could not be dropped.
func (m mysql) check(ctx context.Context) (name string, err error) {
	var guarded bool
	err = m.scan(ctx, "SELECT DATABASE(), COUNT(*) > 0 FROM fence.protected WHERE table_schema = DATABASE()", &name, &guarded)
	if (err == nil && !guarded) || isMissing(err) {
		return "", errNoGuard
	}
	// These statements test privileges without changing anything. The table fence_trace_absent need not exist, because the
	// server checks a privilege before it looks for the table.
	for _, statement := range []string{
		"CALL fence.current_transaction(@fence_trace, @fence_trace)",
		"SELECT 1 /*!80000 FROM performance_schema.data_locks, performance_schema.events_transactions_current */ LIMIT 0",
		"DROP TABLE IF EXISTS fence_trace_absent",
		"INSERT INTO fence_trace_absent SELECT * FROM fence_trace_absent",
		"CREATE TRIGGER fence_trace_absent AFTER INSERT ON fence_trace_absent FOR EACH ROW DO 0",
	} {
		if err == nil || isMissing(err) {
			err = m.exec(ctx, statement)
		}
	}
	if err != nil && !isMissing(err) {
		return "", hint.With(err, "connect as an administrator; docs/guards/trace.md lists the required privileges")
	}
	return name, nil
}

// isMissing reports whether a table or its database does not exist.
func isMissing(err error) bool {
	server, ok := errors.AsType[*driver.MySQLError](err)
	return ok && (server.Number == 1146 || server.Number == 1049)
}

const mysqlTriggers = "information_schema.TRIGGERS WHERE TRIGGER_NAME REGEXP '^fence_trace_[0-9]+$'"

// tables lists the application's tables. It identifies a table's storage by its IDs in InnoDB's dictionary, one for each
// partition. The results are joined in Go, because information_schema ignores the case of names.
func (m mysql) tables(ctx context.Context) (all []table, err error) {
	var key, value string
	triggers, storage := map[string]string{}, map[string]string{}
	err = m.each(ctx, "SELECT EVENT_OBJECT_TABLE, CONCAT_WS(' ', TRIGGER_NAME, CREATED) FROM "+mysqlTriggers+
		" AND EVENT_OBJECT_SCHEMA = DATABASE() ORDER BY 2", []any{&key, &value}, func() { triggers[key] += value + " " })
	if err != nil {
		return nil, err
	}
	// Read each table's InnoDB ID, by name. The names must match those of the next query, but InnoDB encodes them as
	// file names. So on MariaDB, the next query encodes its names the same way. On MySQL, this query reads the
	// tablespaces' plain names instead.
	err = m.each(ctx, `SELECT /*M! NAME, TABLE_ID FROM information_schema.INNODB_SYS_TABLES */
		/*!80000 IF(t.SPACE_TYPE = 'Single', s.NAME, t.NAME), t.TABLE_ID
		FROM information_schema.INNODB_TABLES t JOIN information_schema.INNODB_TABLESPACES_BRIEF s USING (SPACE) */
		ORDER BY 2`, []any{&key, &value}, func() {
		name, _, _ := strings.Cut(strings.Replace(key, "#P#", "#p#", 1), "#p#")
		storage[name] += value + " "
	})
	if err != nil {
		return nil, err
	}
	var t table
	var engine string
	err = m.each(ctx, `SELECT TABLE_SCHEMA, TABLE_NAME, IFNULL(ENGINE, ''),
		/*M! CONCAT(BINARY CONVERT(TABLE_SCHEMA USING filename), '/', BINARY CONVERT(TABLE_NAME USING filename)) */
		/*!80000 CONCAT(TABLE_SCHEMA, '/', TABLE_NAME) */
		FROM information_schema.TABLES WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME <> 'fence_trace_log'
		AND TABLE_TYPE NOT IN ('VIEW', 'SEQUENCE', 'TEMPORARY') ORDER BY 2`,
		[]any{&t.schema, &t.name, &engine, &key}, func() {
			t.bare, t.triggers, t.obstacle = t.name, triggers[t.name], ""
			// With lower_case_table_names, InnoDB can list the table's name in lower case.
			t.storage = cmp.Or(storage[key], storage[strings.ToLower(key)])
			if engine != "InnoDB" {
				t.obstacle = "its engine is not InnoDB, so a rollback may not undo its writes"
			} else if t.storage == "" {
				t.obstacle = "InnoDB does not list it under its name, so a TRUNCATE would not be seen"
			}
			all = append(all, t)
		})
	return all, err
}

func (mysql) log() string { return "fence_trace_log" }

// createLog returns the statements that create the log table. Its primary key is not an AUTO_INCREMENT column, whose lock
// would make writers wait for each other.
func (mysql) createLog() []string {
	return []string{
		"CREATE TABLE fence_trace_log (id BIGINT UNSIGNED PRIMARY KEY, " + logColumns + ") ENGINE=InnoDB CHARSET=utf8mb4",
		fmt.Sprintf("INSERT INTO fence_trace_log (id, number) VALUES (0, %d)", firstRow),
	}
}

func (mysql) dropLog() []string { return []string{"DROP TABLE IF EXISTS fence_trace_log"} }

// mysqlTrigger is the format string of a trace's trigger, which logs whether each row was written with a token. The
// trigger reads from @fence_claims the resource whose token the session presented last. It then calls fence.check_row,
// which fails unless that claim is still valid.
//
//   - A failing call of check_row is slow, so @fence_trace remembers the failure for the rest of the statement. The
//     variable is assigned with SELECT … INTO, because a SET statement can invalidate a claim.
//   - The errors 1146 and 1305 are ignored. They mean that the log table or the guard was dropped after a trace was
//     killed.
//   - A rollback to a savepoint can release the lock on the mark, but keep the claim. A write after that is not fenced,
//     and check_row would hide this by locking the mark again. So on MySQL, the trigger first tests whether the lock is
//     still held. MariaDB does not show that.
const mysqlTrigger = `CREATE TRIGGER %s AFTER %s ON %s FOR EACH ROW
BEGIN
  DECLARE v_token BOOLEAN DEFAULT FALSE;
  DECLARE EXIT HANDLER FOR 1146 BEGIN END;
  IF LOCATE('=', @fence_claims) > 0 AND NOT @fence_trace <=> CONCAT(NOW(6), @fence_entered) THEN
    BEGIN
      DECLARE EXIT HANDLER FOR SQLSTATE 'TF001', SQLSTATE 'TF002', 1146, 1305
        SELECT CONCAT(NOW(6), @fence_entered) INTO @fence_trace;
      /*!80000 IF NOT @fence_trace_locked <=> CONCAT(NOW(6), @fence_entered) THEN
        IF EXISTS (SELECT 1 FROM performance_schema.events_transactions_current
                    WHERE THREAD_ID = PS_CURRENT_THREAD_ID() AND NUMBER_OF_ROLLBACK_TO_SAVEPOINT > 0) THEN
          IF NOT EXISTS (SELECT 1 FROM performance_schema.data_locks
              WHERE THREAD_ID = PS_CURRENT_THREAD_ID() AND OBJECT_SCHEMA = 'fence' AND OBJECT_NAME = 'high_water') THEN
            SIGNAL SQLSTATE 'TF002';
          END IF;
        END IF;
        SELECT CONCAT(NOW(6), @fence_entered) INTO @fence_trace_locked;
      END IF; */
      CALL fence.check_row(CONVERT(UNHEX(SUBSTRING_INDEX(SUBSTRING_INDEX(@fence_claims, '=', 1), ';', -1)) USING utf8mb4));
      SET v_token = TRUE;
    END;
  END IF;
  INSERT INTO fence_trace_log (id, number, with_token, without_token, role)
    VALUES (UUID_SHORT(), %d, v_token, NOT v_token, IF(v_token, NULL, USER()));
END`

func (mysql) createTriggers(t table, first int) (all []string) {
	quoted := "`" + strings.ReplaceAll(t.name, "`", "``") + "`"
	for i, operation := range rowOperations {
		all = append(all, fmt.Sprintf(mysqlTrigger, triggerName(first+i), operation, quoted, first+i))
	}
	return all
}

// objects implements [Database]. Its query finds a trace's triggers and log table in the connection's default database.
// If the default database is unset or is the guard's own (fence), as with fence status, the query searches the whole
// server.
func (mysql) objects() string {
	const inScope = "(IFNULL(DATABASE(), 'fence') = 'fence' OR CAST(%s AS BINARY) = DATABASE())"
	return "SELECT CONCAT(TRIGGER_SCHEMA, '.', EVENT_OBJECT_TABLE), CONCAT('DROP TRIGGER ', TRIGGER_NAME) FROM " +
		mysqlTriggers + " AND " + fmt.Sprintf(inScope, "TRIGGER_SCHEMA") +
		" UNION ALL SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME), '' FROM information_schema.COLUMNS" +
		" WHERE TABLE_NAME = 'fence_trace_log' AND COLUMN_NAME = 'without_token' AND " + fmt.Sprintf(inScope, "TABLE_SCHEMA")
}
