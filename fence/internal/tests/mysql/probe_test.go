package mysql_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/prunetest"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit/mytest"
)

func (d *database) probe() *mysql.Prober {
	d.t.Helper()
	p, err := mysql.Probe(context.Background(), server.Config(d.t, "root", ""))
	if err != nil {
		d.t.Fatal(err)
	}
	return p
}

// few limits a target to some paths, where the others would find nothing more.
type few struct {
	*mysql.Prober
	paths []string
}

func (f few) Paths() []string { return f.paths }

func TestGuardPassesTheConformanceCheck(t *testing.T) {
	d := guarded(t)
	n := &numbers{470834948341760}
	name := "MySQL "
	if server.MariaDB() {
		name = "MariaDB "
	}
	for _, c := range []struct {
		name    string
		restart func(testing.TB)
	}{{"restart", server.Restart}, {"kill -9", server.Crash}} {
		t.Run(c.name, func(t *testing.T) {
			p := d.probe()
			target := few{p, p.Paths()}
			if len(target.paths) < 18 {
				t.Errorf("paths %q", target.paths)
			}
			if c.name == "kill -9" {
				target.paths = target.paths[:2]
			}
			r, err := conform.Run(t.Context(), target, n, conform.Options{Resource: "verify", Restart: func(context.Context) error { c.restart(t); return nil }})
			prunetest.WantRehearsed(t, r)
			if err != nil || !r.Holds {
				t.Errorf("%v, failed: %v", err, r.Failed())
			}
			if r.Level != fence.LevelEnforced || !strings.HasPrefix(r.Server, name) || r.Marks != "table high_water of the database fence" {
				t.Errorf("level %s, server %q, marks in %q", r.Level, r.Server, r.Marks)
			}
			for _, want := range []conform.Access{
				{Who: d.app + "@localhost", What: d.name + ".invoices", May: "DELETE, INSERT, UPDATE"},
				{Who: "root@localhost", What: "every table", May: "is an administrator and can remove the guard"},
			} {
				if !slices.Contains(r.Access, want) {
					t.Errorf("%v is not in %v", want, r.Access)
				}
			}
			// A concurrent check would drop the first one's table.
			other := d.probe()
			if _, err := other.Read(t.Context(), "verify"); !errors.Is(err, fence.ErrBusy) {
				t.Errorf("a second check: %v", err)
			}
			if err := errors.Join(other.Close(), p.Close()); err != nil {
				t.Error(err)
			}
			d.want("SELECT COUNT(*) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'fence_verify'", "0")
			d.want("SELECT COUNT(*) FROM fence.protected WHERE table_schema = 'fence_verify'", "0")
			d.wantMark("A", "")
		})
	}
}

// The paths are SQL that the check runs, and the server's own client under another account. One bypasses the guard.
func TestConformanceOfUsersPaths(t *testing.T) {
	d := guarded(t)
	p := d.probe()
	defer p.Close()
	t.Setenv("CLIENT", server.Client())
	t.Setenv("SOCKET", server.Socket(t))
	t.Setenv("ACCOUNT", d.app)
	t.Setenv("DB", d.name)
	const by = `$CLIENT --no-defaults --socket=\"$SOCKET\" --user=\"$ACCOUNT\" \"$DB\"`
	paths := strings.ReplaceAll(`{"read": "SELECT amount FROM DB.invoices WHERE CONCAT('DB/', id) = {resource}", "paths": [
		{"name": "update", "sql": "UPDATE DB.invoices SET amount = {value} WHERE CONCAT('DB/', id) = {resource}"},
		{"name": "claim itself", "sql": "CALL fence.enter({resource}, {token}, NULL); UPDATE DB.invoices SET amount = {value} WHERE CONCAT('DB/', id) = {resource}"},
		{"name": "client", "command": "until out=$( (echo \"START TRANSACTION; CALL fence.enter('$FENCING_RESOURCE', '$FENCING_TOKEN', NULL); UPDATE invoices SET amount = $FENCING_VALUE WHERE CONCAT('DB/', id) = '$FENCING_RESOURCE'; COMMIT\" | `+by+`) 2>&1 ); do case $out in *'ERROR 1213'*) ;; *) echo \"$out\" >&2; exit 1 ;; esac; done"}]}`, "DB", d.name)
	paths = strings.ReplaceAll(paths, `$`+d.name, "$DB")
	target, err := conform.OwnersPaths([]byte(paths), d.name+"/A", p)
	if err != nil {
		t.Fatal(err)
	}
	r, err := conform.Run(t.Context(), target, &numbers{}, conform.Options{Resource: d.name + "/A", Owners: true})
	if err != nil || !r.Holds {
		t.Errorf("%v, failed: %v", err, r.Failed())
	}
	if !slices.ContainsFunc(r.Access, func(a conform.Access) bool { return a.Who == d.app+"@localhost" && a.Tried == "client" }) {
		t.Errorf("access %v", r.Access)
	}
	paths = strings.ReplaceAll(`{"read": "SELECT amount FROM DB.plain WHERE id = 'A'", "paths": [{"name": "copy", "sql": "UPDATE DB.plain SET amount = {value} WHERE id = 'A'"}]}`, "DB", d.name)
	if target, err = conform.OwnersPaths([]byte(paths), d.name+"/A", p); err != nil {
		t.Fatal(err)
	}
	if r, _ = conform.Run(t.Context(), target, &numbers{1000}, conform.Options{Resource: d.name + "/A", Owners: true}); r.Holds {
		t.Error("a path around the guard was not found")
	}
	if _, err := p.Query(t.Context(), conform.Statement{Parts: []string{"DELETE FROM " + d.name + ".plain"}}); err == nil {
		t.Error("a reading wrote")
	}
}

// rewrite changes the text of one of the guard's procedures.
func (d *database) rewrite(procedure, from, to string) {
	d.t.Helper()
	var name, mode, text, x, y, z string
	if err := d.root.QueryRow("SHOW CREATE PROCEDURE fence."+procedure).Scan(&name, &mode, &text, &x, &y, &z); err != nil {
		d.t.Fatal(err)
	}
	if !strings.Contains(text, from) {
		d.t.Fatalf("%s has no %q", procedure, from)
	}
	text = strings.Replace(strings.ReplaceAll(text, from, to), "PROCEDURE `", "PROCEDURE fence.`", 1)
	d.exec("DROP PROCEDURE fence." + procedure)
	s := d.session()
	s.ok("SET SESSION sql_mode = '" + mode + "'")
	s.ok(text)
}

// Each case replaces part of the guard with a plausible but wrong design.
func TestConformanceFindsABrokenGuard(t *testing.T) {
	server := mytest.Start(t)
	d := guardedOn(t, server)
	n := &numbers{470834948341760}
	exec := func(sql string) func(*database) { return func(d *database) { d.exec(sql) } }
	for _, c := range []struct {
		name   string
		broken func(d *database)
		number int    // the case that finds it
		path   string // and where, if that matters
	}{
		{"the trigger is gone", exec("DROP TRIGGER fence_verify.fence_probe_insert; DROP TRIGGER fence_verify.fence_probe_inserted"), 8, "insert"},
		{"only updates are guarded", exec("DROP TRIGGER fence_verify.fence_probe_delete"), 15, ""},
		{"an engine that does not undo", exec("ALTER TABLE fence_verify.probe ENGINE=MyISAM"), 2, ""},
		{"a path around it", exec("CREATE TABLE fence_verify.other AS SELECT * FROM fence_verify.probe; INSERT INTO fence_verify.other VALUES ('verify', 1, ''); CREATE OR REPLACE VIEW fence_verify.view AS SELECT * FROM fence_verify.other"), 8, "view"},
		{"the mark goes with the row", exec("DROP TRIGGER fence.high_water_delete; CREATE TRIGGER fence_verify.forget AFTER DELETE ON fence_verify.probe FOR EACH ROW DELETE FROM fence.high_water WHERE resource = OLD.resource"), 15, ""},
		{"plain reads of the mark", func(d *database) {
			const make = "INTO fence.high_water PARTITION (p0) (resource, token, holder, raised_by) VALUES (p_resource, p_token, p_holder, USER());"
			d.rewrite("admit", "INSERT IGNORE "+make+"\n  END IF;\n  IF ROW_COUNT() = 1 THEN", "SELECT MAX(token) INTO v_mark FROM fence.high_water WHERE resource = p_resource; END IF; IF v_mark IS NULL THEN INSERT "+make)
			d.rewrite("admit", "WHERE resource = p_resource LOCK IN SHARE MODE", "WHERE resource = p_resource")
			d.rewrite("check_row", "LOCK IN SHARE MODE", "")
		}, 26, ""},
		{"holders are not compared", func(d *database) { d.rewrite("admit", "v_holder <> p_holder", "FALSE") }, 19, ""},
		{"marks are not raised", func(d *database) {
			d.rewrite("admit", "SET token = p_token", "SET token = token")
		}, 4, "insert"},
		{"any claim will do", func(d *database) {
			d.rewrite("check_row", "IFNULL(LOCATE(v_claim, @fence_claims), 0)", "IF(@fence_claims IS NULL, 0, 1)")
			d.rewrite("check_row", "NOT v_token <=> v_mark", "FALSE")
		}, 12, ""},
		{"no token, no check", func(d *database) {
			d.rewrite("check_row", "IF v_at = 0 THEN", "IF FALSE THEN")
			d.rewrite("check_row", "ELSEIF NOT v_token <=> v_mark", "ELSEIF v_token > v_mark")
		}, 8, "insert"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := *d
			d.t = t
			p, err := mysql.Probe(t.Context(), server.Config(t, "root", ""))
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			if _, err := p.Read(t.Context(), "verify"); err != nil { // makes the table
				t.Fatal(err)
			}
			c.broken(&d)
			defer d.install(d.options("invoices", "id"))
			target := few{p, []string{"insert"}}
			if c.path != "" && c.path != "insert" {
				target.paths = append(target.paths, c.path)
			}
			r, err := conform.Run(t.Context(), target, n, conform.Options{Resource: "verify"})
			if r.Holds || !slices.ContainsFunc(r.Failed(), func(x conform.Result) bool { return x.Case == c.number && (c.path == "" || x.Path == c.path) }) {
				t.Errorf("case %d does not find it on the path %q (%v):", c.number, c.path, err)
				for _, x := range r.Failed() {
					t.Errorf("%+v", x)
				}
			}
		})
	}
}

func TestCheckDoesNotBlockOtherWriters(t *testing.T) {
	d := guarded(t)
	s := d.session()
	s.ok(begin + d.enter(42, "A") + write)
	p := d.probe()
	for range 2 {
		if _, err := p.Read(t.Context(), "verify"); err != nil { // makes the table
			t.Error(err)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		p = d.probe()
	}
	p.Close()
	s.ok("COMMIT")
}
