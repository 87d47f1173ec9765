package mysql_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/mytest"
)

// dump dumps the test's database and the database fence.
func (d *database) dump(args ...string) string {
	d.t.Helper()
	return server.Dump(d.t, append(args, "--databases", d.name, "fence")...)
}

// on returns the same database on another server.
func (d *database) on(s *mytest.Server) *database {
	other := *d
	other.server = s
	other.root = s.Open(d.t, "root", "")
	if _, err := other.root.Exec("USE " + d.name); err != nil {
		d.t.Fatal(err)
	}
	other.root = s.Open(d.t, "root", d.name)
	other.root.SetMaxIdleConns(-1)
	return &other
}

// A dump lacks the guard's account, and has its procedures only on request. Writes fail until it is reinstalled.
func TestRestoredDumpRejectsWritesUntilReinstalled(t *testing.T) {
	d := guarded(t)
	s := d.session()
	s.ok(begin + d.enter(41, "A") + of(41) + "COMMIT; " + begin + d.enter(42, "A") + of(42) + "COMMIT")
	other := mytest.Start(t)
	for _, c := range []struct {
		name string
		args []string
	}{
		{"with routines", []string{"--routines", "--triggers"}},
		{"without routines", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			other.Run(t, d.dump(c.args...))
			o := d.on(other)
			o.t = t
			o.want("SELECT amount FROM invoices WHERE id = 'A'", "42")
			o.want("SELECT token FROM fence.high_water WHERE resource = '"+d.name+"/A'", "42")
			o.unchanged(func() {
				if _, err := o.root.Exec(write); err == nil {
					t.Error("the restored table is written without a token")
				}
			})
			o.install(d.options("invoices", "id"))
			o.want("SELECT COUNT(*) FROM mysql.tables_priv WHERE User = 'fence_owner' AND Table_name = 'rows'", "1") // of the others, too
			o.install(d.options("`rows`", "invoice"))
			o.wantLevel(fence.LevelEnforced)
			_, err := o.root.Exec(begin + d.enter(41, "A"))
			wantError(t, "late", err, "TF001", "high_water=42")
			if _, err := o.root.Exec(begin + d.enter(42, "A") + of(42) + "COMMIT"); err != nil {
				t.Error(err)
			}
			// If the account exists already, no reinstallation is needed.
			o.root.Exec("DROP DATABASE fence; DROP DATABASE " + d.name)
			other.Run(t, d.dump("--routines"))
			o = d.on(other)
			o.t = t
			o.wantLevel(fence.LevelEnforced)
			_, err = o.root.Exec(begin + d.enter(41, "A"))
			wantError(t, "late", err, "TF001", "high_water=42")
			o.root.Exec("DROP DATABASE fence; DROP DATABASE " + d.name + "; DROP USER fence_owner@localhost")
		})
	}
	t.Run("without routines, beside the account", func(t *testing.T) {
		if _, err := other.Open(t, "root", "").Exec("CREATE USER fence_owner@localhost ACCOUNT LOCK; GRANT ALL ON *.* TO fence_owner@localhost"); err != nil {
			t.Fatal(err)
		}
		other.Run(t, d.dump())
		o := d.on(other)
		o.t = t
		if _, err := o.root.Exec(write); err == nil {
			t.Error("the restored table is written without a token")
		}
		o.wantFinding(fence.Broken, "fence.check_row", "missing")
	})
	t.Run("without triggers", func(t *testing.T) {
		other.Run(t, d.dump("--routines", "--skip-triggers"))
		o := d.on(other)
		o.t = t
		o.wantFinding(fence.Broken, d.name+".fence_invoices_update", "missing")
		o.wantLevel(fence.LevelNone)
	})
	t.Run("one table", func(t *testing.T) {
		third := other.Open(t, "root", "")
		if _, err := third.Exec("DROP DATABASE fence; DROP DATABASE " + d.name + "; DROP USER fence_owner@localhost; CREATE DATABASE copy"); err != nil {
			t.Fatal(err)
		}
		other.Run(t, server.Dump(t, d.name, "plain", "customers", "invoices"), "copy")
		if _, err := third.Exec("UPDATE copy.invoices SET amount = 7"); err == nil {
			t.Error("the restored table is written without a token")
		}
		if _, err := mysql.Verify(t.Context(), third); !errors.Is(err, mysql.ErrNotInstalled) {
			t.Errorf("verify: %v", err)
		}
	})
}

// An older backup accepts old tokens until its marks are raised.
// An authority that was restored issues old numbers until it knows the floor.
func TestRestoredBackupAcceptsOldTokensUntilRaised(t *testing.T) {
	d := guarded(t)
	ctx := context.Background()
	s := d.session()
	s.ok(begin + d.enter(41, "A") + of(41) + "COMMIT")
	backup := d.dump("--routines")
	s.ok(begin + "CALL fence.enter('" + d.name + "/A', 42, 'w'); " + of(42) + "COMMIT")
	s.fails("TF001", "", begin+d.enter(41, "A"))
	s.fails("TF003", "", "ROLLBACK; "+begin+"CALL fence.enter('"+d.name+"/A', 42, 'again')")
	s.ok("ROLLBACK")
	floor, err := mysql.Floor(ctx, d.root)
	if err != nil || floor < 42 {
		t.Errorf("floor %d, %v", floor, err)
	}

	server.Run(t, backup)
	s.ok(begin + d.enter(41, "A") + of(41) + "COMMIT") // the restored guard cannot know that it is stale
	if _, err := mysql.Raise(ctx, d.root, d.name+"/A", 43); err != nil {
		t.Fatal(err)
	}
	s.fails("TF001", "token=41 high_water=43", begin+d.enter(41, "A"))
	s.fails("TF001", "token=42 high_water=43", "ROLLBACK; "+begin+d.enter(42, "A"))
	s.ok("ROLLBACK; " + begin + d.enter(43, "A") + of(43) + "COMMIT")
	d.wantLevel(fence.LevelEnforced)
}

// Replicated changes were checked on the source, whether they arrive as statements or as rows that fire triggers. The
// replica's own writers are checked.
func TestReplicaChecksOnlyItsOwnWriters(t *testing.T) {
	t.Parallel()
	port := fmt.Sprint(testkit.FreePort(t))
	follow := "CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=" + port + ", SOURCE_USER='copies', SOURCE_CONNECT_RETRY=1, SOURCE_AUTO_POSITION=1, GET_SOURCE_PUBLIC_KEY=1; START REPLICA"
	written, applied, status := "SELECT @@gtid_executed", "SELECT WAIT_FOR_EXECUTED_GTID_SET(?, 60)", "SHOW REPLICA STATUS"
	options := []string{"--server-id=2"}
	if server.MariaDB() {
		follow = "CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=" + port + ", MASTER_USER='copies', MASTER_CONNECT_RETRY=1; START SLAVE"
		written, applied, status = "SELECT @@gtid_binlog_pos", "SELECT MASTER_GTID_WAIT(?, 60)", "SHOW SLAVE STATUS"
		options = append(options, "--slave-run-triggers-for-rbr=YES") // MySQL never does
	}
	source := mytest.Start(t, "--server-id=1", "--log-bin=bin", "--skip-networking=0", "--bind-address=127.0.0.1", "--port="+port)
	replica := mytest.Start(t, options...)
	for _, c := range []struct {
		on     *mytest.Server
		script string
	}{
		{source, "CREATE USER copies@'127.0.0.1'; GRANT REPLICATION SLAVE ON *.* TO copies@'127.0.0.1'"},
		{replica, follow},
	} {
		if _, err := c.on.Open(t, "root", "").Exec(c.script); err != nil {
			t.Fatal(err)
		}
	}
	d := guardedOn(t, source)
	s := d.session()
	var r *database
	for i, format := range []string{"STATEMENT", "ROW", "MIXED"} {
		s.ok("SET SESSION binlog_format = '" + format + "'; " + begin + d.enter(41+i, "A") + of(41+i) + "COMMIT")
		root := replica.Open(t, "root", "")
		var wait int
		if err := root.QueryRow(applied, d.text(written)).Scan(&wait); err != nil || wait != 0 {
			t.Fatalf("%s: the replica has not followed: %d, %v\n%s", format, wait, err, replica.Run(t, "", "--vertical", "-e", status))
		}
		r = d.on(replica)
		r.wantAmount(41 + i)
		r.wantMark("A", fmt.Sprint(41+i))
	}
	local := r.session()
	r.unchanged(func() {
		local.fails("TF002", "", write)
		local.fails("TF001", "token=42 high_water=43", begin+d.enter(42, "A"))
	})
}
