package sqlite_test

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
)

// writerEnv makes the test binary run as a writer. It names the file, and whether to stall before or after the commit.
const writerEnv = "FENCE_SQLITE_WRITER"

func TestMain(m *testing.M) {
	if file, stop, ok := strings.Cut(os.Getenv(writerEnv), "|"); ok {
		if err := writer(file, stop); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	flag.Set("test.parallel", "4") // only the default: the tests wait for locks and the disk
	os.Exit(m.Run())
}

// writer writes as B, reports that it has reached the point where it stalls, and waits to be killed.
func writer(file, stop string) error {
	db, err := sqlite.Open(file)
	if err != nil {
		return err
	}
	wait := func() {
		fmt.Println("here")
		io.Copy(io.Discard, os.Stdin) // until the test has ended
	}
	ctx := fence.WithToken(context.Background(), fence.Token{Resource: "invoices/A", Number: 42, Holder: "b"})
	err = fencesqlite.InTx(ctx, db, func(tx *sql.Tx) error {
		// More than the page cache holds, so that uncommitted pages reach the file.
		if _, err := tx.Exec("pragma cache_size = 2; insert into lines with recursive g (n) as (select 10 union all select n + 1 from g where n < 800) select 'A', n, n from g; update invoices set amount = 42 where id = 'A'"); err != nil {
			return err
		}
		if stop == "before" {
			wait()
		}
		return nil
	})
	if err == nil && stop == "after" {
		wait()
	}
	return err
}

// start starts a writer process, and waits until it stalls.
func start(t testing.TB, file, stop string) *testkit.Process {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), writerEnv+"="+file+"|"+stop)
	_, err := cmd.StdinPipe() // stays open until the test binary exits
	testkit.Must(t, err)
	p := testkit.Start(t, cmd)
	p.AwaitOutput(t, "here\n", 1)
	return p
}

func kill(t testing.TB, p *testkit.Process) {
	p.Signal(t, os.Kill)
	p.Wait(t)
}

// It is killed before and after its commit.
func TestKilledWriterKeepsOnlyWhatItCommitted(t *testing.T) {
	for _, mode := range modes {
		t.Run(mode, func(t *testing.T) {
			d := guarded(t, mode)
			d.ok(begin + claim("41", "A") + end)
			before := d.state()
			w := start(t, d.file, "before")
			// While it is stalled, nobody else can write or see its changes.
			d.fails("pragma busy_timeout = 10; "+begin+claim("41", "A")+end, "database is locked")
			kill(t, w)
			if after := d.state(); after != before {
				t.Errorf("killed before its commit, it has changed\nfrom %s\nto   %s", before, after)
			}
			d.ok(begin + claim("41", "A") + "update invoices set amount = 41 where id = 'A'" + end)

			kill(t, start(t, d.file, "after"))
			d.wantMark("invoices/A", "42 b")
			d.want("select amount from invoices where id = 'A'", "42")
			d.fails(begin+claim("41", "A")+end, "TF001")
			d.fails("update invoices set amount = 9", "TF002")
			d.ok(begin + claim("42", "A") + "update invoices set amount = 43 where id = 'A'" + end)
			d.want("pragma integrity_check", "ok")
			d.sound()
		})
	}
}

// copied returns a copy of the database without its journals, as a backup would make it.
func (d *database) copied() *database {
	d.t.Helper()
	d.ok("pragma wal_checkpoint(truncate)")
	content, err := os.ReadFile(d.file)
	testkit.Must(d.t, err)
	dir := d.t.TempDir()
	os.Chmod(dir, 0o700)
	file := filepath.Join(dir, "copy of billing?#%.db")
	testkit.Must(d.t, os.WriteFile(file, content, 0o600))
	return open(d.t, file)
}

func TestOlderCopyAcceptsOldTokensUntilRaised(t *testing.T) {
	for _, mode := range modes {
		t.Run(mode, func(t *testing.T) {
			d := guarded(t, mode)
			d.ok(begin + claim("41", "A") + end)
			older := d.copied()
			d.ok(begin + claim("42", "A") + end)
			newer := d.copied()
			newer.sound()
			newer.fails(begin+claim("41", "A")+end, "TF001")
			older.sound()
			older.ok(begin + claim("41", "A") + end)
			if n, err := sqlite.Raise(t.Context(), older.db, "", 43); n != 1 || err != nil {
				t.Error(n, err)
			}
			older.fails(begin+claim("42", "A")+end, "TF001")
			older.fails(begin+claim("42", "never seen")+end, "TF001")
			older.ok(begin + claim("43", "A") + end)
		})
	}
}

// So does VACUUM INTO.
func TestDumpKeepsGuardAndMarks(t *testing.T) {
	d := guarded(t, "delete")
	d.ok(begin + claim("42", "A") + "update invoices set amount = 42 where id = 'A'" + end)
	dump, err := cli(t, d.file, ".dump")
	testkit.Must(t, err)
	dir := t.TempDir()
	os.Chmod(dir, 0o700)
	for _, file := range []string{filepath.Join(dir, "restored.db"), filepath.Join(dir, "vacuumed.db")} {
		if strings.Contains(file, "restored") {
			_, err = cli(t, file, dump)
		} else {
			err = d.try("vacuum into '" + file + "'")
		}
		testkit.Must(t, err)
		os.Chmod(file, 0o600)
		r := open(t, file)
		if got := r.state(); got != d.state() {
			t.Errorf("%s\nwant %s", got, d.state())
		}
		r.fails(begin+claim("41", "A")+end, "TF001")
		r.fails("update invoices set amount = 9", "TF002")
		r.sound()
		r.install(guards[0]) // the restored guard can still be upgraded
	}
}

// The dump of one table lacks its triggers, and Verify reports that. Data alone cannot be loaded into a guarded table.
func TestDumpOfOneTableIsUnguarded(t *testing.T) {
	d := guarded(t, "delete")
	dump, err := cli(t, d.file, ".dump invoices")
	testkit.Must(t, err)
	file := filepath.Join(t.TempDir(), "partial.db")
	if _, err := cli(t, file, dump); err != nil {
		t.Fatal(err)
	}
	r := open(t, file)
	r.ok("update invoices set amount = 9") // nothing guards it
	if _, err := sqlite.Verify(t.Context(), r.db); err != sqlite.ErrNotInstalled {
		t.Errorf("verify: %v", err)
	}
	if _, err := sqlite.Install(t.Context(), r.db, guards[0]); err != nil {
		t.Error(err)
	}
	r.fails("update invoices set amount = 9", "TF002")

	d.ok(begin + claim("42", "A") + claim("42", "B") + claim("42", "C") + "delete from invoices" + end)
	inserts := ""
	for line := range strings.Lines(dump) {
		if strings.HasPrefix(line, "INSERT") {
			inserts += line
		}
	}
	if _, err := cli(t, d.file, inserts); err == nil || inserts == "" {
		t.Error("rows of a dump got into the guarded table")
	}
	d.want("select count(*) from invoices", "0")
}

func TestSealIsDurable(t *testing.T) {
	for _, mode := range modes {
		d := guarded(t, mode)
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/A", Number: 42, Holder: "b"})
		testkit.Must(t, fencesqlite.Seal(ctx, d.db))
		d.db.Close()
		again := open(t, d.file)
		again.wantMark("invoices/A", "42 b")
		again.fails(begin+claim("41", "A")+end, "TF001")
	}
}
