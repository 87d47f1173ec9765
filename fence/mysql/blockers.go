package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// openClaim is an open transaction that has presented a token. Other sessions can find it, and the resources of its
// tokens, through the named locks (GET_LOCK) that it holds; see sql/announce.sql.
type openClaim struct {
	slot    string // the named lock by which the session owns its row of fence.slots
	session int64
}

// openClaims lists the open transactions that have presented a token and have published that in the table fence.slots.
// It briefly locks rows of that table to test them, so it must run outside a transaction, which would keep those locks.
func openClaims(ctx context.Context, conn *sql.Conn) (open []openClaim, err error) {
	owned, err := sqlrows.Texts(ctx, conn,
		"SELECT slot FROM fence.slots WHERE IS_USED_LOCK(CONCAT('fence', LPAD(slot, 4, '0'))) IS NOT NULL")
	if err != nil {
		return nil, err
	}
	dialect, err := dialectOf(ctx, conn)
	if err != nil {
		return nil, err
	}
	for _, slot := range owned {
		free, err := sqlrows.Texts(ctx, conn, dialect("SELECT 1 FROM fence.slots WHERE slot = "+slot+
			" /*M! LOCK IN SHARE MODE */ /*!80000 FOR SHARE */ SKIP LOCKED"))
		if err != nil {
			return nil, err
		}
		if len(free) > 0 {
			continue
		}
		c := openClaim{slot: fmt.Sprintf("fence%04s", slot)}
		if err := conn.QueryRowContext(ctx, "SELECT IFNULL(IS_USED_LOCK(?), 0)", c.slot).Scan(&c.session); err != nil {
			return nil, err
		}
		open = append(open, c)
	}
	return open, nil
}

// lowestResource returns the resource with the lowest mark among those whose tokens the transaction has presented, or
// "". It includes marks that the transaction has not committed yet.
func (c openClaim) lowestResource(ctx context.Context, conn *sql.Conn) (string, error) {
	tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadUncommitted, ReadOnly: true})
	if err != nil {
		return "", err
	}
	defer tx.Rollback()
	names, err := sqlrows.Texts(ctx, tx, `SELECT resource FROM fence.high_water
		WHERE IS_USED_LOCK(CONCAT(?, LEFT(SHA2(resource, 256), 40))) = ? ORDER BY token, resource LIMIT 1`,
		c.slot, c.session)
	if len(names) == 0 {
		return "", err
	}
	return names[0], nil
}

// blockers lists the transactions that can keep a newer token waiting:
//
//   - transactions that are older than graceSeconds and have presented a token, or hold a mark that another transaction
//     is waiting for;
//   - all prepared (XA) transactions.
//
// While eviction is off, the guard does not publish who has presented a token, so blockers lists every transaction of
// that age that has locked rows. With an error, it returns what it has found so far.
func blockers(ctx context.Context, conn *sql.Conn) (all []fence.Blocker, err error) {
	claims, err := openClaims(ctx, conn)
	if ignore(err, errNoTable) != nil { // a guard before version 3 has no table fence.slots
		return nil, err
	}
	dialect, err := dialectOf(ctx, conn)
	if err != nil {
		return nil, err
	}
	// Also find the transactions that hold a mark's lock while another transaction waits for it. That is the only way
	// to find a blocker that has presented no token, such as a transaction in maintenance.
	waitedFor, err := sqlrows.Texts(ctx, conn, dialect(`
		/*M! SELECT t.trx_mysql_thread_id FROM information_schema.INNODB_LOCK_WAITS w
		  JOIN information_schema.INNODB_LOCKS l ON l.lock_id = w.requested_lock_id
		  JOIN information_schema.INNODB_TRX t ON t.trx_id = w.blocking_trx_id
		 WHERE l.lock_table LIKE '_fence_.%' AND t.trx_state <> 'LOCK WAIT' */
		/*!80000 SELECT t.trx_mysql_thread_id FROM performance_schema.data_lock_waits w
		  JOIN performance_schema.data_locks l ON l.ENGINE_LOCK_ID = w.REQUESTING_ENGINE_LOCK_ID
		  JOIN information_schema.INNODB_TRX t ON t.trx_id = w.BLOCKING_ENGINE_TRANSACTION_ID
		 WHERE l.OBJECT_SCHEMA = 'fence' AND t.trx_state <> 'LOCK WAIT' */`))
	if ignore(err, 1142) != nil { // do without this result if MySQL denies SELECT on performance_schema
		return nil, err
	}
	off, err := noEvictTables(ctx, conn)
	if ignore(err, errNoTable) != nil {
		return nil, err
	}
	long, err := longTransactions(ctx, conn)
	if err != nil {
		return nil, err
	}
	for _, b := range long {
		i := slices.IndexFunc(claims, func(c openClaim) bool { return fmt.Sprint(c.session) == b.Session })
		if i >= 0 {
			if b.Resource, err = claims[i].lowestResource(ctx, conn); err != nil {
				return all, err
			}
		}
		if i >= 0 || len(off) > 0 || slices.Contains(waitedFor, b.Session) {
			all = append(all, b)
		}
	}
	prepared, err := preparedTransactions(ctx, conn)
	return append(all, prepared...), err
}

// committingSQL tests whether the session in a row of PROCESSLIST is committing.
const committingSQL = "(STATE LIKE '%semi-sync%' OR STATE LIKE '%commit%' OR TRIM(INFO) LIKE 'COMMIT%') IS TRUE"

// endCommitting is shown instead of the KILL command for a blocking transaction that is committing, because killing it
// would do harm; see fence.evict.
const endCommitting = "(do not end it: it is committing, and may be waiting for a replica)"

// longTransactions lists the transactions that hold locks, and are old enough to be evicted (graceSeconds).
func longTransactions(ctx context.Context, conn *sql.Conn) (all []fence.Blocker, err error) {
	// InnoDB gives trx_started in the system's time zone.
	if err := run(ctx, conn, "SET SESSION time_zone = 'SYSTEM'"); err != nil {
		return nil, err
	}
	fields := func(b *fence.Blocker) []any { return []any{&b.Session, &b.Role, &b.Seconds, &b.End} }
	return sqlrows.Collect(ctx, conn, fields, `SELECT p.ID, p.USER, TIMESTAMPDIFF(SECOND, t.trx_started, NOW()) AS age,
			IF(`+committingSQL+`, ?, CONCAT('KILL ', p.ID, ';'))
		FROM information_schema.INNODB_TRX t JOIN information_schema.PROCESSLIST p ON p.ID = t.trx_mysql_thread_id
		WHERE t.trx_lock_structs > 0 HAVING age >= ? ORDER BY age DESC, 1`, endCommitting, graceSeconds)
}

// preparedTransactions lists every prepared transaction, because the server does not say which of them hold a mark.
func preparedTransactions(ctx context.Context, conn *sql.Conn) (all []fence.Blocker, err error) {
	rows, err := conn.QueryContext(ctx, "XA RECOVER")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var format, global, branch int
		var id []byte
		if err := rows.Scan(&format, &global, &branch, &id); err != nil {
			return nil, err
		}
		global = min(global, len(id))
		all = append(all, fence.Blocker{
			Session: fmt.Sprintf("prepared %q", id[:global]),
			End:     fmt.Sprintf("XA ROLLBACK X'%x', X'%x', %d;", id[:global], id[global:], format),
		})
	}
	return all, rows.Err()
}
