//go:build slow

package mysql_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/mytest"
)

// rewrite changes the text of one of the guard's procedures.
func (d *database) rewrite(procedure, from, to string) {
	d.t.Helper()
	var name, mode, text, x, y, z string
	testkit.Must(d.t, d.root.QueryRow("SHOW CREATE PROCEDURE fence."+procedure).Scan(&name, &mode, &text, &x, &y, &z))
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
	d, authority := guardedOn(t, mytest.Start(t)), guardtest.NewAuthority()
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
			p := d.probe()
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
			guardtest.WantCaught(t, target, authority, c.number, c.path)
		})
	}
}

func TestVerifyFindsWhatWeakensOrBreaksTheGuard(t *testing.T) {
	d := guarded(t)
	d.wantLevel(fence.LevelEnforced)
	table := d.name + ".invoices"
	repair := func() { d.install(d.options("invoices", "id")); d.install(d.options("`rows`", "invoice")) }
	type broken struct{ sql, undo, subject, text string }
	all := []broken{
		{"DROP TRIGGER fence_invoices_insert", "", d.name + ".fence_invoices_insert", "missing"},
		{"DROP TRIGGER fence_invoices_delete; CREATE DEFINER=fence_owner@localhost TRIGGER fence_invoices_delete AFTER DELETE ON invoices FOR EACH ROW BEGIN END", "", d.name + ".fence_invoices_delete", "was modified"},
		{"DROP TRIGGER fence_rows_update", "", d.name + ".fence_rows_update", "missing"},
		{"RENAME TABLE invoices TO swapped; CREATE TABLE invoices LIKE swapped", "DROP TABLE invoices; RENAME TABLE swapped TO invoices", d.name + ".fence_invoices_update", "was modified"},
		{"ALTER TABLE `rows` ENGINE=MyISAM", "ALTER TABLE `rows` ENGINE=InnoDB", d.name + ".rows", "InnoDB"},
		{"ALTER TABLE invoices ADD CONSTRAINT late FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE CASCADE", "ALTER TABLE invoices DROP FOREIGN KEY late", table, "its foreign key late"},
		{"RENAME TABLE `rows` TO rows2", "RENAME TABLE rows2 TO `rows`", d.name + ".rows", "there is no such table"},
		{"TRUNCATE `rows`; ALTER TABLE `rows` MODIFY invoice TIMESTAMP", "ALTER TABLE `rows` MODIFY invoice VARCHAR(20)", d.name + ".rows", "its expression reads the TIMESTAMP invoice"},
		{"DROP PROCEDURE fence.admit", "", "fence.admit", "missing"},
		{"DROP PROCEDURE fence.check_row; CREATE PROCEDURE fence.check_row(x TEXT) BEGIN END", "", "fence.check_row", "was modified"},
		{"ALTER PROCEDURE fence.enter SQL SECURITY INVOKER", "ALTER PROCEDURE fence.enter SQL SECURITY DEFINER", "fence.enter", "was modified"},
		{"DROP TRIGGER fence.high_water_delete", "", "fence.high_water_delete", "missing"},
		{"CREATE TRIGGER fence.mine BEFORE UPDATE ON fence.high_water FOR EACH ROW SET NEW.token = 1", "DROP TRIGGER fence.mine", "fence.mine", "unexpected trigger"},
		{"DROP TRIGGER fence.settings_delete; DELETE FROM fence.settings", "", "fence.settings", "its row is missing; reinstall"},
	}
	if server.MariaDB() { // MySQL has no partitions of MyISAM
		all = append(all, broken{"DROP TRIGGER fence.high_water_delete; ALTER TABLE fence.high_water ENGINE=MyISAM", "ALTER TABLE fence.high_water ENGINE=InnoDB", "fence.high_water", "InnoDB"})
	}
	for _, c := range all {
		d.exec(c.sql)
		d.wantFinding(fence.Broken, c.subject, c.text)
		d.wantLevel(fence.LevelNone)
		if c.undo != "" {
			d.exec(c.undo)
		}
		repair()
		if c.subject == "fence.settings" { // the minimum mark was lost with the row
			d.wantFinding(fence.Broken, "fence.high_water", "the marks were lost")
			d.exec("DELETE FROM fence.lost") // raising all marks would disturb the other tests
		}
		d.wantLevel(fence.LevelEnforced)
	}
	if server.MariaDB() {
		d.exec("SET GLOBAL sync_binlog = 0")
		if strings.Contains(d.text("SELECT @@log_bin"), "1") {
			d.wantFinding(fence.Note, "server", "sync_binlog is not 1")
		}
	}
	user := "u_" + d.name
	d.account(user, "SELECT")
	all4 := "ALTER, DROP, TRIGGER"
	if server.MariaDB() { // there it can take the rows as a partition
		all4 = "ALTER, CREATE, DROP, TRIGGER"
	}
	admin := "BINLOG REPLAY"
	if !server.MariaDB() {
		admin = "SET_ANY_DEFINER"
	}
	for _, c := range []struct{ grant, subject, text string }{
		{"DROP ON " + d.name + ".invoices", table, user + "@localhost can bypass or remove the guard: it has DROP"},
		{"ALTER, TRIGGER ON " + d.name + ".*", table, "it has ALTER, TRIGGER"},
		{"ALL ON " + d.name + ".*", table, "it has " + all4},
		{"ALL ON " + strings.ReplaceAll(d.name, "_", `\_`) + ".*", table, "it has " + all4},
		{"FILE ON *.*", "server", "it has FILE"},
		{"UPDATE ON fence.high_water", "fence", user + "@localhost can modify the guard's database: it has UPDATE"},
		{"ALL ON `fence`.*", "fence", "ALTER ROUTINE"},
		{"UPDATE ON mysql.*", "mysql", "can grant itself any privilege: it has UPDATE"},
		{admin + " ON *.*", "server", admin},
		{"CREATE USER ON *.*", "server", "CREATE USER"},
		{"DROP ON *.*", table, "it has DROP"},
	} {
		grant := strings.Replace(c.grant, `\_`, "_", 1)
		if strings.Contains(c.grant, `\_`) {
			grant = strings.Replace(c.grant, "ALL ON "+strings.ReplaceAll(d.name, "_", `\_`), "ALL ON `"+strings.ReplaceAll(d.name, "_", `\_`)+"`", 1)
		}
		d.exec("GRANT " + grant + " TO " + user + "@localhost")
		d.wantFinding(fence.Weakens, c.subject, c.text)
		d.wantLevel(fence.LevelWhilePrivileges)
		d.exec("REVOKE " + grant + " FROM " + user + "@localhost")
		d.wantLevel(fence.LevelEnforced)
	}
	d.exec("ALTER TABLE `rows` CHANGE invoice bill VARCHAR(20)")
	d.wantFinding(fence.Note, d.name+".rows", "its expression fails, and so does every write")
	d.exec("ALTER TABLE `rows` CHANGE bill invoice VARCHAR(20)")
	d.exec("ALTER USER fence_owner@localhost ACCOUNT UNLOCK")
	d.wantFinding(fence.Weakens, "fence_owner@localhost", "not locked")
	repair()
	d.wantLevel(fence.LevelEnforced)
	d.exec("DROP USER fence_owner@localhost")
	d.wantFinding(fence.Note, "fence_owner@localhost", "missing")
	s := d.session()
	d.unchanged(func() {
		if err := s.try(write); err == nil {
			t.Error("written without the guard's account")
		}
	})
	repair()
	s.ok(begin + d.enter(1e9, "A") + write + "; COMMIT")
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
	r := contract.CheckOwnersPaths(t, p, d.name+"/A", paths, d.name+".plain")
	if !slices.ContainsFunc(r.Access, func(a conform.Access) bool { return a.Who == d.app+"@localhost" && a.Tried == "client" }) {
		t.Errorf("the check reports the access %v, want the writer to be tried by the client", r.Access)
	}
}
