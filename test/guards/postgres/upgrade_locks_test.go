package postgres_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// A statement that changes no row needs no token, but locks the table as any write does.
const (
	lockTable  = "update invoices set amount = 1 where false; "
	claimNew   = "select fence.enter('new/' || gen_random_uuid(), 41); "
	linger     = "select pg_sleep(0.02); "
	writeFirst = "begin; " + lockTable + linger + claimNew + linger + "commit"
	claimFirst = "begin; " + claimNew + linger + lockTable + linger + "commit"
)

// guardedBy returns a database in which a release has guarded the table invoices.
func guardedBy(t *testing.T, commit string) *database {
	d := unguarded(t)
	d.installAs(t, commit, "patient")
	return d
}

// whileWriting calls do while eight sessions repeat the transactions, none of which may fail.
func (d *database) whileWriting(transactions []string, do func()) {
	var stop atomic.Bool
	var committed atomic.Int64
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop.Store(true)
	for i := range 8 {
		s, sql := d.app(), transactions[i%len(transactions)]
		writers.Go(func() {
			for !stop.Load() {
				if err := s.try(sql); err != nil {
					d.t.Errorf("%s: %v", sql, err)
					return
				}
				committed.Add(1)
			}
		})
	}
	testkit.Until(d.t, "the writers to commit", func() bool { return committed.Load() > 16 })
	do()
}

// PostgreSQL releases a transaction's locks one by one. Two sessions stand for a writer between its table and settings.
func TestScriptKeepsTheTableWhileAWriterFinishesItsCommit(t *testing.T) {
	t.Parallel()
	d := guardedBy(t, "be07ee1")
	table, settings, installer := d.stall(lockTable), d.as("postgres"), d.as("postgres")
	settings.ok("begin; " + claimNew)
	script := installer.start("begin; " + migration(t, guards[0]) + "commit").blocked()
	next := d.app().start("begin; " + lockTable).blocked()
	commit := settings.start(fmt.Sprintf(`do $$ begin
		while not exists (select from pg_stat_activity where pid = %d
				and (wait_event = 'PgSleep' or pg_backend_pid() = any (pg_blocking_pids(pid)))) loop
			perform pg_sleep(0.001), pg_stat_clear_snapshot();
		end loop;
	end $$; commit`, installer.conn.PgConn().PID()))
	table.ok("commit")
	commit.ok()
	next.ok()
	next.s.ok(claimNew + "commit")
	script.ok()
	d.want("select version::text from fence.settings", "10")
}
