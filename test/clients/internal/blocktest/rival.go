package blocktest

import (
	"database/sql"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// postgresDeadlock creates the function for the step "deadlock". PostgreSQL aborts the session that first looks for a
// deadlock, and each session looks only once. So the function waits until the rival is blocked before it completes the
// cycle.
const postgresDeadlock = `CREATE FUNCTION deadlock() RETURNS void SET deadlock_timeout = 1 LANGUAGE plpgsql AS $$ BEGIN
	UPDATE contended SET n = 1 WHERE id = 1;
	PERFORM pg_advisory_xact_lock(1); -- which the rival can see, unlike a row's lock
	WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))) LOOP
		PERFORM pg_sleep(0.001);
	END LOOP;
	UPDATE contended SET n = 1 WHERE id = 2;
END $$`

// postgresBlocked creates the function for the step "timeout". PostgreSQL ignores a driver's request to cancel if the
// request arrives before the statement. The lock timeout then ends the wait.
const postgresBlocked = `CREATE FUNCTION blocked() RETURNS void SET lock_timeout = '10s' LANGUAGE sql
	AS 'UPDATE contended SET n = 1 WHERE id = 2'`

// rival begins a transaction that has locked every row of "contended" but the first. That many changes also make InnoDB
// choose the block as the victim of a deadlock.
func (db *Database) rival(t *testing.T) *sql.Tx {
	tx, err := db.admin.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadUncommitted})
	testkit.Must(t, err)
	_, err = tx.Exec("UPDATE contended SET n = n + 1 WHERE id > 1")
	testkit.Must(t, err)
	return tx
}

// deadlock runs a step that locks the first row of "contended" and then the second. A rival takes the opposite order.
func (db *Database) deadlock(t *testing.T, step func() error) error {
	rival := db.rival(t)
	hasFirstRow, takeFirstRow := "SELECT n > 0 FROM contended WHERE id = 1", "UPDATE contended SET n = 2 WHERE id = 1"
	if db.Kind == "postgresql" {
		hasFirstRow = "SELECT count(*) > 0 FROM pg_locks WHERE locktype = 'advisory' AND classid = 0 AND objid = 1"
		takeFirstRow = "SET LOCAL deadlock_timeout = '1h'; " + takeFirstRow
	}
	stepEnded, rivalEnded := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(rivalEnded)
		defer rival.Rollback()
		var err error
		for locked := false; !locked && err == nil; {
			select {
			case <-stepEnded:
				t.Error(`step "deadlock" ended before it had locked a row`)
				return
			case <-time.After(time.Millisecond):
				err = rival.QueryRow(hasFirstRow).Scan(&locked)
			}
		}
		if err == nil {
			_, err = rival.Exec(takeFirstRow)
		}
		if err != nil {
			t.Errorf("the rival in a deadlock: got %v, want it to survive", err)
		}
	}()
	defer func() {
		close(stepEnded)
		<-rivalEnded
	}()
	return step()
}
