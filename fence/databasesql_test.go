package fence_test

// The tests in this file check what the helpers assume about database/sql, so that a new Go cannot change it in silence.

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// journal is a driver, and its connections and transactions. It admits every token, and records how they end.
type journal struct {
	driver.Conn
	commit func() error

	mu   sync.Mutex
	ends []string
}

func (j *journal) record(end string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ends = append(j.ends, end)
	return nil
}

func (j *journal) count(end string) int {
	synctest.Wait()
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(j.ends), func(other string) bool { return other != end }))
}

func (j *journal) Connect(context.Context) (driver.Conn, error) { return j, nil }
func (j *journal) Open(string) (driver.Conn, error)             { return j, nil }
func (j *journal) Driver() driver.Driver                        { return j }
func (j *journal) Begin() (driver.Tx, error)                    { return j, nil }
func (j *journal) Close() error                                 { return j.record("close") }
func (j *journal) Rollback() error                              { return j.record("rollback") }
func (j *journal) Commit() error                                { return errors.Join(j.record("commit"), j.commit()) }

func (j *journal) ExecContext(context.Context, string, []driver.NamedValue) (driver.Result, error) {
	return driver.ResultNoRows, nil
}

// withJournal runs a test on a pool whose commits succeed.
func withJournal(t *testing.T, test func(ctx context.Context, cancel context.CancelCauseFunc, db *sql.DB, j *journal)) {
	synctest.Test(t, func(t *testing.T) {
		j := &journal{commit: func() error { return nil }}
		db := sql.OpenDB(j)
		defer db.Close()
		ctx, cancel := context.WithCancelCause(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 41}))
		defer cancel(nil)
		test(ctx, cancel, db, j)
	})
}

// The helpers take sql.ErrTxDone for proof that no commit was sent, and classify errors as the driver's own.
func TestDatabaseSQLRollsBackWhenTheContextEndsAndHidesItsCause(t *testing.T) {
	withJournal(t, func(ctx context.Context, cancel context.CancelCauseFunc, db *sql.DB, j *journal) {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			t.Error(err)
			return
		}
		cancel(io.EOF)
		_, executed := tx.ExecContext(ctx, "update")
		rollbacks, committed := j.count("rollback"), tx.Commit()
		if executed != context.Canceled || committed != sql.ErrTxDone || rollbacks != 1 || j.count("commit") > 0 {
			t.Errorf("got %v and %v after %v, want a cancellation, sql.ErrTxDone and a rollback", executed, committed, j.ends)
		}
	})
}

func TestDatabaseSQLAwaitsACommitThatHasBegun(t *testing.T) {
	withJournal(t, func(ctx context.Context, cancel context.CancelCauseFunc, db *sql.DB, j *journal) {
		j.commit = func() error {
			cancel(nil)
			synctest.Wait()
			return nil
		}
		if err := fence.InTx(ctx, db, nil, func(*sql.Tx) error { return nil }); err != nil || j.count("rollback") > 0 {
			t.Errorf("InTx returned %v after %v, want a success and no rollback", err, j.ends)
		}
	})
}

func TestDatabaseSQLRepeatsNoCommit(t *testing.T) {
	withJournal(t, func(ctx context.Context, _ context.CancelCauseFunc, db *sql.DB, j *journal) {
		j.commit = func() error { return driver.ErrBadConn }
		err := fence.InTx(ctx, db, nil, func(*sql.Tx) error { return nil })
		if !errors.Is(err, lease.ErrOutcomeUnknown) || j.count("commit") != 1 {
			t.Errorf("InTx returned %v after %v, want an unknown outcome after one commit", err, j.ends)
		}
	})
}

func TestDatabaseSQLRevealsACommitInsideTheBlock(t *testing.T) {
	withJournal(t, func(ctx context.Context, _ context.CancelCauseFunc, db *sql.DB, j *journal) {
		err := fence.InTx(ctx, db, nil, func(tx *sql.Tx) error { return errors.Join(tx.Commit(), errors.New("the job failed")) })
		if !errors.Is(err, lease.ErrOutcomeUnknown) {
			t.Errorf("InTx returned %v after %v, want an unknown outcome", err, j.ends)
		}
	})
}

// That is how the helpers keep a transaction that they could not end from the connection's next user.
func TestDatabaseSQLClosesAConnectionThatIsReportedBad(t *testing.T) {
	withJournal(t, func(ctx context.Context, _ context.CancelCauseFunc, db *sql.DB, j *journal) {
		conn, err := db.Conn(ctx)
		if err != nil {
			t.Error(err)
			return
		}
		_ = conn.Raw(func(any) error { return driver.ErrBadConn })
		if open := db.Stats().OpenConnections; open > 0 || j.count("close") != 1 {
			t.Errorf("%d connections are open after %v, want none", open, j.ends)
		}
	})
}
