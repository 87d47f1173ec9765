// Package trace finds the writes to a SQL database that were made without a fencing token.
//
// It adds a trigger for each table and operation, which counts rows in a log table. The count is part of the writer's
// transaction, so only committed writes remain. The triggers depend on no process, so they keep working after a trace
// is killed, and the next trace removes them.
package trace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/hint"
)

// Options configure [Run].
type Options struct {
	// Ignore names tables that are not watched.
	Ignore []string
	// Confirm is called before any trigger is added. Its error ends the trace.
	Confirm func(database string, tables int) error
	// Watch is called once the triggers are in place, and the trace ends when it returns. lost is closed if the
	// connection to the database is lost. An error makes the result inconclusive.
	Watch func(tables int, lost <-chan struct{}) error
}

var (
	errRunning = hint.With(errors.New("another trace is running on this database"), "wait for it, or end it with SIGTERM")
	errNoGuard = hint.With(errors.New("the database has no guard, so no write can have a token"),
		"run highwater fence install TARGET --cooperative")
)

// Run traces a database. It returns an error only if it fails before it has added any trigger. Later failures are
// listed in Result.Causes. Cancelling ctx does not prevent the removal of the triggers.
func Run(ctx context.Context, d Database, o Options) (Result, error) {
	lasting := context.WithoutCancel(ctx)
	held, err := d.lock(lasting)
	if err != nil {
		return Result{}, err
	}
	defer held.release()
	lost, stopPinging := held.keepAlive()
	defer stopPinging()

	if err := removeAll(ctx, d); err != nil {
		return Result{}, fmt.Errorf("cannot remove what an earlier trace has left: %w", err)
	}
	t := &trace{Database: d, result: Result{Writes: []Write{}}}
	if err := t.prepare(ctx, o); err != nil {
		return Result{}, err
	}
	if err := t.addTriggers(ctx); err != nil {
		t.result.addCause(err)
	} else {
		t.result.addCause(o.Watch(len(t.watched), lost))
		t.result.addCause(stopPinging())
		t.result.addCause(t.compareTables(lasting))
	}
	t.finish(lasting)
	return t.result, nil
}

// trace holds the state of one call of [Run].
type trace struct {
	Database
	ignored []string // the names of the ignored tables
	watched []table  // the tables with triggers, which are numbered by the table's position in this slice
	before  []table  // every table that is not ignored, as listed once the triggers were in place
	result  Result
}

// prepare chooses the tables, asks for confirmation and creates the table in which the triggers count writes.
func (t *trace) prepare(ctx context.Context, o Options) (err error) {
	if t.result.Database, err = t.check(ctx); err != nil {
		return err
	}
	all, err := t.tables(ctx)
	if err != nil {
		return err
	}
	if t.ignored, err = resolve(o.Ignore, all); err != nil {
		return err
	}
	for _, x := range all {
		if t.ignores(x) {
			t.result.Ignored = append(t.result.Ignored, x.name)
		}
	}
	all = slices.DeleteFunc(all, t.ignores)
	t.watched = slices.DeleteFunc(slices.Clone(all), func(x table) bool { return x.obstacle != "" })
	if len(t.watched) == 0 && len(all) > 0 && all[0].obstacle == notOwner {
		return hint.With(errors.New("this role lacks the privilege to watch any table"), postgresPrivileges)
	}
	if err := o.Confirm(t.result.Database, len(t.watched)); err != nil {
		return err
	}
	return t.exec(context.WithoutCancel(ctx), t.createLog()...)
}

func (t *trace) ignores(x table) bool {
	return slices.ContainsFunc(t.ignored, func(name string) bool { return name == x.name || slices.Contains(x.ancestors, name) })
}

// addTriggers locks one table at a time, so that it cannot deadlock with a running application. A statement is never
// cancelled: the server could still complete it after the triggers had been removed.
func (t *trace) addTriggers(ctx context.Context) error {
	lasting := context.WithoutCancel(ctx)
	for i, x := range t.watched {
		if ctx.Err() != nil {
			return errors.New("the trace was interrupted before it was ready")
		}
		if err := t.exec(lasting, t.createTriggers(x, i*len(operations))...); err != nil {
			return fmt.Errorf("%s could not be watched, so nothing was run: %w; --ignore %s leaves it out",
				x.name, err, x.root())
		}
	}
	all, err := t.tables(lasting)
	t.before = slices.DeleteFunc(all, t.ignores)
	return err
}

// compareTables lists the tables again, and marks the trace as incomplete for each change that its triggers could not
// see, such as a table that was dropped or renamed.
func (t *trace) compareTables(ctx context.Context) error {
	t.reconnect()
	after, err := t.tables(ctx)
	if err != nil {
		return fmt.Errorf("cannot list the tables: %w", err)
	}
	after = slices.DeleteFunc(after, t.ignores)
	for _, was := range t.before {
		at := slices.IndexFunc(after, func(x table) bool { return x.name == was.name })
		if at < 0 {
			t.result.addCause(fmt.Errorf("%s was dropped or renamed", was.name))
			continue
		}
		switch now := after[at]; {
		case was.triggers == "":
			t.result.addCause(fmt.Errorf("%s could not be watched: %s; --ignore leaves it out",
				was.name, cmp.Or(was.obstacle, "it was created while the trace started")))
		case now.triggers != was.triggers:
			t.result.addCause(fmt.Errorf("%s was dropped and created again, or its triggers were changed", was.name))
		case now.storage != was.storage:
			t.result.add(Write{Table: was.name, Operation: truncate, WithoutToken: 1})
		}
		after = slices.Delete(after, at, at+1)
	}
	for _, x := range after {
		t.result.addCause(fmt.Errorf("%s was created, so its writes were not seen", x.name))
	}
	_, err = t.check(ctx)
	return err
}

// finish removes the triggers, reads the counts from the log table, and drops that table. The triggers go first,
// because dropping them waits for open transactions, whose writes are then included in the counts.
func (t *trace) finish(ctx context.Context) {
	err := removeTriggers(ctx, t)
	t.result.addCause(t.readLog(ctx))
	if err == nil {
		err = t.exec(ctx, t.dropLog()...)
	}
	if err != nil {
		t.result.addCause(fmt.Errorf("the trace could not be removed: %w; end all open transactions, and run it again", err))
	}
	t.result.conclude()
}

func (t *trace) readLog(ctx context.Context) error {
	var (
		number int
		w      Write
		role   string
		intact bool
	)
	err := t.each(ctx, `SELECT number, SUM(with_token), SUM(without_token), COALESCE(role, ''), COALESCE(MIN(statement), '')
		FROM `+t.log()+` GROUP BY number, role ORDER BY number, role`,
		[]any{&number, &w.WithToken, &w.WithoutToken, &role, &w.Statement}, func() {
			intact = intact || number == firstRow
			if number < 0 || number >= len(t.watched)*len(operations) || w.WithToken+w.WithoutToken == 0 {
				return
			}
			w.Table, w.Operation, w.Roles = t.watched[number/len(operations)].name, operations[number%len(operations)], nil
			if role != "" {
				w.Roles = []string{role}
			}
			t.result.add(w)
		})
	switch {
	case err != nil:
		return fmt.Errorf("cannot read %s: %w", t.log(), err)
	case !intact:
		return fmt.Errorf("%s was emptied, so writes may be missing", t.log())
	}
	return nil
}

// traceLock is the lock that excludes other traces. It ends with the process.
type traceLock struct {
	ping    func(context.Context) error
	release func()
}

// keepAlive pings the lock's connection every second, and closes lost if a ping fails. stop pings a last time.
func (h traceLock) keepAlive() (lost <-chan struct{}, stop func() error) {
	stopping, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	var err error
	go func() {
		defer close(done)
		for last := false; err == nil && !last; {
			select {
			case <-stopping.Done():
				last = true
			case <-time.After(time.Second):
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			err = h.ping(ctx)
			cancel()
		}
	}()
	return done, func() error {
		cancel()
		<-done
		if err != nil {
			return fmt.Errorf("the connection to the database was lost: %w", err)
		}
		return nil
	}
}
