package trace

import (
	"context"
	"strconv"
)

// Database is what a trace needs from a kind of database.
type Database interface {
	// lock takes the lock that keeps two traces from running at once. It returns errRunning if another trace holds that
	// lock.
	lock(ctx context.Context) (traceLock, error)
	// check returns the database's name, or why it cannot be traced.
	check(ctx context.Context) (string, error)
	// tables lists the application's tables, except temporary ones.
	tables(ctx context.Context) ([]table, error)

	// log returns the name of the table in which the triggers count writes.
	log() string
	// createLog returns the statements that create the log table with logColumns, and insert one row with firstRow in
	// the column "number".
	createLog() []string
	// dropLog returns the statements that undo createLog.
	dropLog() []string
	// createTriggers returns the statements that create a table's triggers. The triggers are numbered from first, in
	// the order of the variable operations.
	createTriggers(t table, first int) []string
	// objects returns a query that finds what a trace has created. For each trigger, it returns the trigger's table and
	// the statement that drops the trigger. If the log table exists, a further row has its name and an empty statement.
	objects() string

	exec(ctx context.Context, statements ...string) error
	each(ctx context.Context, query string, into []any, row func()) error
	reconnect()
}

const truncate = "truncate"

// operations are the traced operations. The last is truncate, for which only PostgreSQL has a trigger.
var (
	operations    = []string{"insert", "update", "delete", truncate}
	rowOperations = operations[:3]
)

const (
	logColumns = "number INTEGER NOT NULL, with_token BIGINT NOT NULL DEFAULT 0, " +
		"without_token BIGINT NOT NULL DEFAULT 0, role VARCHAR(400), statement VARCHAR(500)"
	// firstRow is the number of a row that the log table has from its creation. The row is missing if something has
	// emptied the table, as test frameworks do with every table.
	firstRow = -1

	// lockSeconds limits each wait for a table's lock.
	lockSeconds = "5"
)

// triggerName returns the name of a trace's trigger. It ends with a number, which the name of a guard's trigger never
// does.
func triggerName(number int) string { return "fence_trace_" + strconv.Itoa(number) }
