package trace

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
)

// Database is what a trace needs from a kind of database.
type Database interface {
	// lock returns errRunning if another trace has the lock.
	lock(ctx context.Context) (held, error)
	// check returns the database's name, or why it cannot be traced.
	check(ctx context.Context) (string, error)
	// tables lists the application's tables, except temporary ones.
	tables(ctx context.Context) ([]table, error)

	// log is the name of the table that createLog creates, with logColumns and a row whose number is firstRow.
	log() string
	createLog() []string
	dropLog() []string
	// createTriggers numbers a table's triggers from first, in the order of operations.
	createTriggers(t table, first int) []string
	// objects is a query for the table of each of the trace's triggers, and the statement that drops that trigger.
	// If the log exists, a further row has its name and an empty statement.
	objects() string

	exec(ctx context.Context, statements ...string) error
	each(ctx context.Context, query string, into []any, row func()) error
	reconnect()
}

const truncate = "truncate"

// operations ends with the one for which only PostgreSQL has a trigger.
var (
	operations    = []string{"insert", "update", "delete", truncate}
	rowOperations = operations[:3]
)

const (
	logColumns = "number INTEGER NOT NULL, with_token BIGINT NOT NULL DEFAULT 0, " +
		"without_token BIGINT NOT NULL DEFAULT 0, role VARCHAR(400), statement VARCHAR(500)"
	// firstRow is missing from the log if something has emptied it, as test frameworks do with every table.
	firstRow = -1

	// lockSeconds limits each wait for a table's lock.
	lockSeconds = "5"
	// maxLockedTables is how many of those waits may fail before the removal of the triggers stops.
	maxLockedTables = 3
	// queryTimeout ends the wait for a server that has stopped responding.
	queryTimeout = 5 * time.Minute
)

// triggerName ends with a number, which the name of a guard's trigger never does.
func triggerName(number int) string { return "fence_trace_" + strconv.Itoa(number) }

// pool runs each call in a transaction that begins with the statement setup, if there is one.
type pool struct {
	db    *sql.DB
	setup string
}

func (p pool) transact(ctx context.Context, readOnly bool, do func(context.Context, *sql.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	tx, err := p.db.BeginTx(ctx, &sql.TxOptions{ReadOnly: readOnly})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if p.setup != "" {
		if _, err := tx.ExecContext(ctx, p.setup); err != nil {
			return err
		}
	}
	if err := do(ctx, tx); err != nil {
		return err
	}
	return tx.Commit()
}

func (p pool) exec(ctx context.Context, statements ...string) error {
	return p.transact(ctx, false, func(ctx context.Context, tx *sql.Tx) error {
		for _, s := range statements {
			if _, err := tx.ExecContext(ctx, s); err != nil {
				return err
			}
		}
		return nil
	})
}

// each scans every row of a query, and then calls row.
func (p pool) each(ctx context.Context, query string, into []any, row func()) error {
	return p.transact(ctx, true, func(ctx context.Context, tx *sql.Tx) error {
		rows, err := tx.QueryContext(ctx, query)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := rows.Scan(into...); err != nil {
				return err
			}
			row()
		}
		return rows.Err()
	})
}

// scan runs a query that has one row.
func (p pool) scan(ctx context.Context, query string, into ...any) error {
	return p.each(ctx, query, into, func() {})
}

// reconnect discards the idle connections, which may have timed out, or have a file open that was replaced.
func (p pool) reconnect() {
	p.db.SetMaxIdleConns(-1)
	p.db.SetMaxIdleConns(1)
}

// readObjects returns the statements that drop the triggers, by table, and the names of the logs.
func readObjects(ctx context.Context, d Database) (drops map[string][]string, logs []string, err error) {
	var name, drop string
	drops = map[string][]string{}
	err = d.each(ctx, d.objects(), []any{&name, &drop}, func() {
		if drop == "" {
			logs = append(logs, name)
		} else {
			drops[name] = append(drops[name], drop)
		}
	})
	return drops, logs, err
}

func removeTriggers(ctx context.Context, d Database) error {
	drops, _, err := readObjects(ctx, d)
	if err != nil {
		return err
	}
	var failed []string
	for name, statements := range drops {
		if failure := d.exec(ctx, statements...); failure != nil {
			failed, err = append(failed, name), failure
		}
		if len(failed) == maxLockedTables {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", strings.Join(failed, ", "), err)
	}
	return nil
}

func removeAll(ctx context.Context, d Database) error {
	drops, logs, err := readObjects(ctx, d)
	if err != nil || len(drops)+len(logs) == 0 {
		return err
	}
	if err := removeTriggers(ctx, d); err != nil {
		return err
	}
	return d.exec(ctx, d.dropLog()...)
}

// Findings names the objects of a trace that is running, or was killed.
func Findings(ctx context.Context, d Database) []fence.Finding {
	drops, logs, err := readObjects(ctx, d)
	note := fence.Finding{Effect: fence.Note, Subject: "trace"}
	switch {
	case err != nil:
		note.Text = "cannot check whether one has left triggers: " + err.Error()
	case len(drops)+len(logs) == 0:
		return nil
	default:
		note.Text = "one is running or was killed, and has the triggers fence_trace_* on " + Tables(len(drops))
		for _, name := range logs {
			note.Text += ", and the table " + name
		}
		note.Text += "; to remove what a killed one has left, run highwater fence trace TARGET -- true"
	}
	return []fence.Finding{note}
}
