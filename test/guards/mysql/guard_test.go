package mysql_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
)

func TestEveryKindOfStatementIsGuarded(t *testing.T) {
	d := guarded(t)
	s := d.as(d.app)
	s.ok(begin + d.enter(42, "A") + "UPDATE invoices SET amount = 42 WHERE id = 'A'; COMMIT")
	d.wantMark("A", "42")
	type statement struct{ name, late, current string }
	statements := []statement{
		{"update", "UPDATE invoices SET amount = 1 WHERE id = 'A'", ""},
		{"update without a change of the name", "UPDATE `rows` SET v = v + 1 WHERE invoice = 'A'", ""},
		{"insert", "INSERT INTO `rows` VALUES ('A', 9, 9)", "DELETE FROM `rows` WHERE n = 9"},
		{"insert select", "INSERT INTO `rows` SELECT 'A', 9, 9", "DELETE FROM `rows` WHERE n = 9"},
		{"delete", "DELETE FROM `rows` WHERE invoice = 'A' AND n = 1", "INSERT INTO `rows` VALUES ('A', 1, 0)"},
		{"replace", "REPLACE INTO `rows` VALUES ('A', 1, 7)", ""},
		{"on duplicate key", "INSERT INTO `rows` VALUES ('A', 1, 7) ON DUPLICATE KEY UPDATE v = 8", ""},
		{"insert ignore", "INSERT IGNORE INTO `rows` VALUES ('A', 9, 9)", "DELETE FROM `rows` WHERE n = 9"},
		{"update ignore", "UPDATE IGNORE `rows` SET v = 9 WHERE invoice = 'A'", ""},
		{"delete ignore", "DELETE IGNORE FROM `rows` WHERE invoice = 'A' AND n = 2", "INSERT INTO `rows` VALUES ('A', 2, 0)"},
		{"update of several tables", "UPDATE customers c JOIN invoices i ON i.customer = c.id SET i.amount = 3 WHERE i.id = 'A'", ""},
		{"delete from several tables", "DELETE r FROM `rows` r JOIN invoices i ON i.id = r.invoice WHERE i.id = 'A' AND r.n = 2", "INSERT INTO `rows` VALUES ('A', 2, 0)"},
		{"prepared", "PREPARE p FROM 'UPDATE invoices SET amount = ? WHERE id = ?'; SET @v = 5, @id = 'A'; EXECUTE p USING @v, @id", ""},
		{"procedure", d.procedure("UPDATE invoices SET amount = 6 WHERE id = 'A'"), ""},
		{"common table expression", "INSERT INTO `rows` WITH x (a, b, c) AS (SELECT 'A', 9, 9) SELECT * FROM x", "DELETE FROM `rows` WHERE n = 9"},
	}
	if server.MariaDB() {
		statements = append(statements,
			statement{"execute immediate", "EXECUTE IMMEDIATE 'UPDATE invoices SET amount = ? WHERE id = ?' USING 7, 'A'", ""},
			statement{"compound statement", "BEGIN NOT ATOMIC UPDATE invoices SET amount = 8 WHERE id = 'A'; END", ""},
			statement{"returning", "INSERT INTO `rows` VALUES ('A', 9, 9) RETURNING n", "DELETE FROM `rows` WHERE n = 9"})
	} else {
		d.exec("CREATE JSON RELATIONAL DUALITY VIEW documents AS SELECT JSON_DUALITY_OBJECT(WITH (INSERT, UPDATE, DELETE) '_id': id, 'amount': amount) FROM invoices")
		const update = "UPDATE documents SET data = JSON_OBJECT('_id', 'A', 'amount', 7) WHERE data->'$._id' = 'A'"
		if strings.HasPrefix(d.text("SELECT VERSION()"), "9.6.") { // whose Community Edition cannot write through such a view
			d.unchanged(func() { s.fails("HY000", "not available in this edition", update) })
		} else {
			statements = append(statements, statement{"JSON duality view", update, ""})
		}
	}
	for _, c := range statements {
		t.Run(c.name, func(t *testing.T) {
			s.t = t
			d.unchanged(func() {
				s.fails("TF002", "fence unclaimed resource="+d.name+"/A", c.late)
				s.ok(begin)
				s.fails("TF001", "fence stale token=41 high_water=42 resource="+d.name+"/A", d.enter(41, "A"))
				s.fails("TF002", "", c.late) // after all
				s.ok("COMMIT")
				s.ok(begin + d.enter(42, "B"))
				s.fails("TF002", "", c.late)
				s.ok("ROLLBACK")
			})
			before := d.state()
			s.ok(begin + d.enter(42, "A") + c.late + "; COMMIT")
			if before == d.state() {
				t.Error("the current token changed nothing")
			}
			if c.current != "" {
				s.ok(begin + d.enter(42, "A") + c.current + "; COMMIT")
			}
		})
	}
}

func TestReplacedRowsAndNullNamesAreGuarded(t *testing.T) {
	d := guarded(t)
	s := d.session()
	// Replacing by the unique number deletes B's row.
	s.ok(begin + d.enter(8, "A"))
	s.fails("TF002", "/B", "REPLACE INTO invoices VALUES ('A', 1, 'c1', 2)")
	s.ok("ROLLBACK")
	// No token can write a row whose name is null.
	d.exec("ALTER TABLE `rows` MODIFY invoice VARCHAR(20) NULL, DROP PRIMARY KEY")
	s.ok(begin + d.enter(8, "A"))
	s.fails("TF002", "the row has no resource name", "INSERT INTO `rows` VALUES (NULL, 1, 1)")
}

func TestOnlyPlainIntegersAreTokens(t *testing.T) {
	d := guarded(t)
	s := d.session()
	s.ok(begin + d.enter(7, "A") + "COMMIT")
	for _, token := range []string{"'042'", "'4e1'", "42.0", "'42.0'", "''", "9223372036854775808",
		"'42\\n'", "' 42'", "'42 '", "'+42'", "'0x2A'", "'４２'", "'9007199254740993x'", "'" + strings.Repeat("9", 40) + "'", "'999999999999999.0'", "1.0E30", "TRUE + 0.5"} {
		d.unchanged(func() {
			s.fails("TF004", "fence unacceptable token=", begin+d.enter(token, "A"))
			s.ok("ROLLBACK")
		})
	}
	s.ok(begin + d.enter("'42'", "A") + d.enter("4e1 + 3", "A") + "COMMIT")
	d.wantMark("A", "43")
	d.want("SELECT raised_by FROM fence.high_water WHERE resource = '"+d.name+"/A'", "root@localhost")
}

func TestPaddingAndTruncationDoNotMergeNames(t *testing.T) {
	d := guarded(t)
	s := d.session()
	// A trailing space makes another resource, although the table's key ignores it.
	s.ok(begin + d.enter(1, "pad"))
	s.fails("TF002", "/pad ", "INSERT INTO invoices (id) VALUES ('pad ')")
	s.fails("TF004", "without control characters or segments that are empty, . or ..", "CALL fence.enter(CONCAT('é', CHAR(0), 'x'), 1, NULL)")
	s.fails("TF004", "fence unacceptable resource", "SET SESSION sql_mode = ''; CALL fence.enter(REPEAT('x', 9999), 1, NULL)")
	s.ok("ROLLBACK")
}

// Names are UTF-8 bytes, whatever the character set of the column or the client.
func TestNamesDoNotDependOnCharacterSets(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE old (id CHAR(20) CHARACTER SET latin1, v INT, raw VARBINARY(20)) ENGINE=InnoDB")
	d.install(d.options("old", "RTRIM(id)"))
	defer d.uninstallTable("old")
	s := d.session()
	s.ok(begin + d.enter(1, "é") + "INSERT INTO old VALUES ('é', 1, NULL); COMMIT; SET NAMES latin1")
	s.ok(begin + d.enter(1, "\xe9") + "UPDATE old SET v = 2 WHERE id = '\xe9'; COMMIT")
	d.want("SELECT v FROM old", "2")
	d.want("SELECT GROUP_CONCAT(HEX(resource)) FROM fence.high_water WHERE resource LIKE '"+d.name+"/%'", strings.ToUpper(fmt.Sprintf("%x", d.name+"/é")))
}

// Behind a pooler, another client can get the session.
func TestEveryEndOfATransactionVoidsItsClaims(t *testing.T) {
	d := guarded(t)
	const write = "UPDATE invoices SET amount = amount + 1 WHERE id = 'A'"
	ends := []string{
		"COMMIT", "ROLLBACK", "COMMIT AND CHAIN", "ROLLBACK AND CHAIN", "START TRANSACTION", "BEGIN", d.procedure("COMMIT"),
		"PREPARE p FROM 'COMMIT'; EXECUTE p", "ALTER TABLE customers COMMENT = ''", "CREATE TABLE IF NOT EXISTS y (x INT)", "CREATE TABLE x AS SELECT 1 AS one; DROP TABLE x",
		"DROP TABLE IF EXISTS y", "TRUNCATE plain", "RENAME TABLE plain TO plain2; RENAME TABLE plain2 TO plain", "CREATE OR REPLACE VIEW z AS SELECT 1", "LOCK TABLES plain READ; UNLOCK TABLES",
		"ANALYZE TABLE plain", "CHECK TABLE plain", "OPTIMIZE TABLE plain", "FLUSH TABLES", "FLUSH PRIVILEGES", "CREATE INDEX i ON plain (amount); DROP INDEX i ON plain",
		"CREATE PROCEDURE x() BEGIN END; DROP PROCEDURE x", "CREATE TRIGGER x BEFORE INSERT ON plain FOR EACH ROW BEGIN END; DROP TRIGGER x", "CREATE EVENT x ON SCHEDULE EVERY 1 DAY DO SELECT 1; DROP EVENT x",
		"CREATE DATABASE x; DROP DATABASE x", "CREATE USER x; GRANT SELECT ON *.* TO x; REVOKE SELECT ON *.* FROM x; ALTER USER x ACCOUNT LOCK; RENAME USER x TO y; DROP USER y",
		"SET autocommit = 0; SET autocommit = 1", "SET autocommit = 0; SET autocommit = 1; SET autocommit = 0",
		"COMMIT; SET autocommit = 0", "COMMIT; XA START 'x'",
	}
	if server.MariaDB() {
		ends = append(ends, "BEGIN NOT ATOMIC COMMIT; END", "EXECUTE IMMEDIATE 'COMMIT'")
	}
	for _, end := range ends {
		for _, mode := range []string{begin, "SET autocommit = 0; "} {
			s := d.session()
			s.ok(mode + d.enter(42, "A") + write)
			s.ok(end)
			for _, next := range []string{write, begin + write, "SET autocommit = 0; " + write} {
				if strings.HasSuffix(end, "'x'") && next != write {
					continue
				}
				d.unchanged(func() { s.fails("TF002", "unclaimed", next) })
			}
			s.conn.Close()
		}
	}
	// Turning autocommit on commits the transaction.
	s := d.session()
	s.ok("SET autocommit = 0; " + d.enter(42, "A") + write + "; SET autocommit = 1; SET autocommit = 0")
	s.fails("TF002", "", write)
	// The next transaction's claim does not revive earlier ones.
	s.ok("SET autocommit = 1; " + begin + d.enter(42, "A") + "COMMIT; " + begin + d.enter(1, "B"))
	s.fails("TF002", "", write)
	s.ok("ROLLBACK")
	// Resetting the session, as a pooler may, clears the claims.
	s.ok(begin + d.enter(42, "A") + write + "; CALL fence.leave()")
	s.fails("TF002", "", write)
	s.ok("ROLLBACK")
	// The transaction is identified again for every statement, even if the session has frozen its clock.
	twice := d.procedure(write + "; COMMIT; START TRANSACTION; " + write)
	for _, clock := range []string{"DEFAULT", "1000000000", "2000000000"} {
		for _, next := range []string{twice, write + "; COMMIT; " + begin + write, write + "; COMMIT; XA START 'y'; " + write} {
			s = d.session()
			err := s.try("SET timestamp = " + clock + "; " + begin + d.enter(42, "A") + next)
			wantError(t, "timestamp "+clock+": "+next, err, "TF002", "unclaimed")
			s.conn.Close()
		}
	}
	s = d.session()
	// There is no claim outside a transaction.
	s.fails("TF002", "after START TRANSACTION", d.enter(42, "A"))
	s.fails("TF002", "", write)
}

func TestDeadlockEndsTheClaim(t *testing.T) {
	d := guarded(t)
	d.session().ok(begin + d.enter(42, "A") + "COMMIT")
	for _, mode := range []string{begin, "SET autocommit = 0; "} {
		a, b := d.session(), d.session()
		b.ok(begin + "UPDATE plain SET amount = 1; INSERT INTO customers WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 100) SELECT CONCAT('many', n) FROM s")
		a.ok(mode + d.enter(42, "A") + "SELECT * FROM customers WHERE id = 'c1' FOR UPDATE")
		done := b.waits("DELETE FROM customers WHERE id = 'c1'")
		a.fails("40001", "", "UPDATE plain SET amount = 2") // the victim, because it has changed fewer rows
		d.unchanged(func() { a.fails("TF002", "", write) })
		<-done
		b.ok("ROLLBACK")
	}
}

func TestClaimLastsForItsTransaction(t *testing.T) {
	d := guarded(t)
	d.exec("CREATE TABLE log (n INT AUTO_INCREMENT PRIMARY KEY, what TEXT); CREATE TRIGGER noisy BEFORE UPDATE ON invoices FOR EACH ROW BEGIN SET @noise = 1; INSERT INTO log (what) VALUES (NEW.id); END")
	s := d.session()
	const write = "UPDATE invoices SET amount = amount + 1 WHERE id = 'A'"
	s.ok(begin + d.enter(42, "A"))
	for _, between := range []string{
		"SELECT * FROM invoices", "CHECKSUM TABLE plain", "XA RECOVER", "SET @x = 1", "SET NAMES utf8mb4", "SAVEPOINT a", "ROLLBACK TO SAVEPOINT a", "RELEASE SAVEPOINT a", "SHOW TABLES", "SHOW WARNINGS", "DO 1", "USE " + d.name,
		"INSERT INTO plain VALUES (1, 1)", "CREATE TEMPORARY TABLE tmp (x INT)", "DROP TEMPORARY TABLE tmp", "PREPARE q FROM 'SELECT 1'; EXECUTE q; DEALLOCATE PREPARE q",
		d.procedure("SELECT 1"), "EXPLAIN SELECT * FROM invoices", d.enter(1, "B"), "SET autocommit = 1",
	} {
		s.ok(between)
		if err := s.try(write); err != nil {
			t.Errorf("after %s: %v", between, err)
		}
	}
	s.ok("COMMIT")
	// With autocommit off, MariaDB cannot tell whether a SET has ended the transaction.
	s = d.session()
	s.ok("SET autocommit = 0; SELECT 1; " + d.enter(42, "A"))
	s.ok(write)
	if server.MariaDB() {
		s.fails("TF002", "", write) // for the trigger's SET
	}
	s.ok("ROLLBACK; DROP TRIGGER noisy; CREATE TRIGGER silent BEFORE UPDATE ON invoices FOR EACH ROW BEGIN DECLARE v INT; SET v = 1, NEW.amount = NEW.amount + v; END")
	s.ok("SET autocommit = 0; SELECT 1; " + d.enter(42, "A") + write + "; SELECT 1; INSERT INTO plain VALUES (2, 2); COMMIT")
}

func TestSavepointsAndSwallowedErrors(t *testing.T) {
	d := guarded(t)
	s := d.session()
	const write = "UPDATE invoices SET amount = amount + 1 WHERE id = 'A'"
	// A raise that is rolled back admits no token.
	s.ok(begin + d.enter(41, "A") + "COMMIT; " + begin + "SAVEPOINT a; " + d.enter(42, "A") + "ROLLBACK TO SAVEPOINT a")
	d.unchanged(func() { s.fails("TF002", "fence unclaimed token=42 high_water=41", write) })
	s.ok("COMMIT")
	d.wantMark("A", "41")
	s.ok(begin + "SAVEPOINT a; " + d.enter(1, "first") + "ROLLBACK TO SAVEPOINT a")
	s.fails("TF002", "fence unclaimed token=1 high_water=0", "INSERT INTO invoices (id) VALUES ('first')")
	s.ok("ROLLBACK")
	// The older token is current again when it is presented again.
	s.ok(begin + d.enter(41, "A") + "SAVEPOINT a; " + d.enter(42, "A") + "ROLLBACK TO SAVEPOINT a; " + d.enter(41, "A") + write + "; ROLLBACK")
	// The current token is unchanged.
	s.ok(begin + "SAVEPOINT a; " + d.enter(41, "A") + "ROLLBACK TO SAVEPOINT a; " + write + "; ROLLBACK")
	const swallow = "DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; "
	unclaimed, late := d.procedure(swallow+write+"; INSERT INTO `rows` VALUES ('A', 9, 9); DELETE FROM `rows`"), d.procedure(swallow+d.enter(40, "A")+write)
	d.unchanged(func() {
		s.ok(unclaimed)
		s.ok(begin + late + "; COMMIT")
	})
}

// A statement whose error is caught in a function, or in another table's trigger, is not rolled back.
func TestCaughtErrorsKeepNoUncheckedRow(t *testing.T) {
	d := guarded(t)
	d.exec("CREATE TABLE log (n INT)")
	s := d.session()
	s.ok(begin + d.enter(42, "A") + d.enter(1, "B") + "COMMIT")
	for i, late := range []string{
		write, "UPDATE `rows` SET v = 9", "DELETE FROM `rows` WHERE invoice = 'A'", "INSERT INTO `rows` VALUES ('A', 9, 9)", "REPLACE INTO `rows` VALUES ('A', 1, 9)",
		"INSERT INTO `rows` VALUES ('A', 1, 9) ON DUPLICATE KEY UPDATE v = 9", "UPDATE `rows` SET invoice = 'A' WHERE invoice = 'B'", "UPDATE `rows` SET invoice = 'C' WHERE invoice = 'A'",
	} {
		const caught = " BEGIN DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; "
		d.exec(fmt.Sprintf("CREATE FUNCTION caught%d() RETURNS INT DETERMINISTIC"+caught+late+"; RETURN 1; END", i))
		d.exec("DROP TRIGGER IF EXISTS caught; CREATE TRIGGER caught AFTER INSERT ON log FOR EACH ROW" + caught + late + "; END")
		d.unchanged(func() {
			for _, claim := range []string{"", d.enter(1, "B")} {
				s.ok(begin + claim + fmt.Sprintf("DO caught%d(); INSERT INTO log VALUES (1); COMMIT", i))
			}
		})
	}
}

// AUTO_INCREMENT assigns the id after the first check. A row without an id is therefore rejected, even with a token for
// id 0.
func TestGeneratedIDCannotNameAResource(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE tasks (v INT NOT NULL DEFAULT 0, ID INT ZEROFILL AUTO_INCREMENT PRIMARY KEY) ENGINE=InnoDB; CREATE TABLE log (n INT)")
	d.install(d.options("tasks", "id"))
	defer d.uninstallTable("tasks")
	const caught = " BEGIN DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; INSERT INTO tasks (v) VALUES (41); "
	d.exec("CREATE FUNCTION caught() RETURNS INT DETERMINISTIC" + caught + "RETURN 1; END; CREATE TRIGGER caught AFTER INSERT ON log FOR EACH ROW" + caught + "END")
	s := d.session()
	for _, zero := range []string{"0", "0000000000"} {
		s.ok(begin + d.enter(41, zero) + d.enter(41, "0000000001") + "DO caught(); INSERT INTO log VALUES (1)")
		for _, row := range []string{"(v) VALUES (1)", "VALUES (1, 0)", "VALUES (1, NULL)", "VALUES (1, DEFAULT)"} {
			s.fails("TF002", "must be given its number", "INSERT INTO tasks "+row)
		}
		s.ok("COMMIT")
		d.want("SELECT COUNT(*) FROM tasks", "0")
	}
	s.ok(begin + d.enter(41, "0000000001") + "INSERT INTO tasks VALUES (1, 1); COMMIT")
	// Another column of the name may be 0.
	o := d.options("tasks", "v")
	o.Resource += " || '/' || id"
	d.install(o)
	s.ok(begin + d.enter(41, "0/0000000002") + "INSERT INTO tasks VALUES (0, 2); COMMIT")
}

// A lax sql_mode and IGNORE replace a NULL in a NOT NULL column after the BEFORE check, and a handler can swallow the
// error of the AFTER check.
func TestReplacedNullCannotRenameARow(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE jobs (id INT PRIMARY KEY, region VARCHAR(10) NOT NULL, part VARCHAR(10), v INT) ENGINE=InnoDB; CREATE TABLE log (n INT)")
	o := d.options("jobs", "region")
	o.Resource = "CONCAT_WS('/', 'jobs', region, part, 'x')"
	d.install(o)
	defer d.uninstallTable("jobs")
	d.exec(`CREATE TRIGGER caught AFTER INSERT ON log FOR EACH ROW BEGIN
		DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
		INSERT IGNORE INTO jobs VALUES (1, NULL, NULL, 41);
		UPDATE IGNORE jobs SET region = NULL WHERE id = 2; END`)
	s := d.session()
	claim := func(name string) string { return "CALL fence.enter('" + name + "', 41, 'A'); " }
	s.ok(begin + claim("jobs/x") + claim("jobs/eu/x") + "INSERT INTO jobs VALUES (2, 'eu', NULL, 1); INSERT INTO log VALUES (1); COMMIT")
	d.want("SELECT GROUP_CONCAT(id, region) FROM jobs", "2eu")
	s.fails("TF002", "must not be NULL", begin+claim("jobs/x")+"INSERT IGNORE INTO jobs VALUES (1, NULL, NULL, 41)")
	s.ok("ROLLBACK; " + begin + claim("jobs/eu/x") + claim("jobs/eu/1/x") + "UPDATE jobs SET part = '1'; UPDATE jobs SET part = NULL; COMMIT")
}

func TestWriterCannotTamperWithTheGuard(t *testing.T) {
	d := guarded(t)
	d.exec("GRANT EXECUTE ON " + d.name + ".* TO " + d.app + "@localhost")
	s := d.as(d.app)
	s.ok(begin + d.enter(42, "A") + "UPDATE invoices SET amount = 1 WHERE id = 'A'; COMMIT")
	d.unchanged(func() {
		for _, script := range []string{
			"TRUNCATE invoices", "DROP TABLE invoices", "ALTER TABLE invoices ENGINE=MyISAM", "DROP TRIGGER fence_invoices_update", "RENAME TABLE invoices TO other",
			"UPDATE fence.high_water SET token = 1", "DELETE FROM fence.high_water", "INSERT INTO fence.high_water (resource, token) VALUES ('x', 1)", "TRUNCATE fence.high_water",
			"UPDATE fence.settings SET least = 0", "DROP PROCEDURE fence.check_row", "CALL fence.admit('x', 1, NULL, FALSE)", "CALL fence.check_row('x')", "CREATE TRIGGER t BEFORE UPDATE ON invoices FOR EACH ROW SET NEW.amount = 1",
			"ALTER TABLE invoices DISABLE KEYS", "BINLOG 'AAAA'", "SET GLOBAL read_only = 1", "SELECT * FROM fence.high_water",
		} {
			if err := s.try(script); stateOf(err) != "42000" && stateOf(err) != "HY000" {
				t.Errorf("%s: %v", script, err)
			}
		}
		// A forged claim works neither for a stale token nor for one that was never admitted.
		for _, token := range []int{41, 99} {
			s.ok(begin + d.enter(1, "B"))
			s.ok(fmt.Sprintf("SELECT CONCAT(SUBSTRING_INDEX(@fence_claims, ';', 1), ';', HEX('%s/A'), '=%d;') INTO @fence_claims", d.name, token))
			if err := s.try("UPDATE invoices SET amount = 2 WHERE id = 'A'"); !strings.HasPrefix(stateOf(err), "TF00") {
				t.Errorf("claim %d made up by hand: %v", token, err)
			}
			s.ok("ROLLBACK")
		}
	})
	// An account that may write but not call fence.enter is rejected, and Verify reports it.
	d.account("other_"+d.name, "UPDATE, SELECT")
	o := d.as("other_" + d.name)
	o.fails("42000", "execute command denied", begin+d.enter(42, "A"))
	o.fails("TF002", "", "UPDATE invoices SET amount = 2 WHERE id = 'A'")
	d.wantFinding(fence.Note, d.name+".invoices", "other_"+d.name+"@localhost can write to it but cannot call fence.enter")
	d.wantLevel(fence.LevelEnforced)
}

func TestReplaceAndIgnoreCannotLowerMarks(t *testing.T) {
	d := guarded(t)
	s := d.session()
	s.ok(begin + fmt.Sprintf("CALL fence.enter('%s/A', 42, 'w'); COMMIT", d.name))
	d.unchanged(func() {
		for _, script := range []string{
			"UPDATE fence.high_water SET holder = 'x' WHERE holder IS NOT NULL", "REPLACE INTO fence.high_water (resource, token) VALUES ('" + d.name + "/A', 1)",
			"INSERT INTO fence.high_water (resource, token) VALUES ('" + d.name + "/A', 1) ON DUPLICATE KEY UPDATE token = 1",
			"UPDATE fence.settings SET version = 0",
			"UPDATE IGNORE fence.high_water SET token = 1", "DELETE IGNORE FROM fence.high_water",
		} {
			s.fails("TF006", "fence tampering", script)
		}
	})
}

// A temporary table hides a permanent one of the same name, even in procedures. A writer could put any mark in it.
func TestTemporaryTablesCannotHideTheMarks(t *testing.T) {
	d := guarded(t)
	d.exec("GRANT CREATE TEMPORARY TABLES ON *.* TO " + d.app + "@localhost")
	d.session().ok(begin + d.enter(42, "A") + "COMMIT")
	for _, table := range []string{
		"high_water (resource VARBINARY(512) PRIMARY KEY, token BIGINT, holder VARBINARY(256), raised_at TIMESTAMP(6), raised_by VARCHAR(400) DEFAULT '', xa BIGINT DEFAULT 0)",
		"settings (one INT PRIMARY KEY, version INT, lock_timeout INT, least BIGINT) AS SELECT 1 AS one, 1 AS version, 3 AS lock_timeout, 0 AS least",
	} {
		s := d.as(d.app)
		s.ok("CREATE TEMPORARY TABLE fence." + table)
		d.unchanged(func() {
			if err := s.try(begin + d.enter(41, "A") + "UPDATE invoices SET amount = 1 WHERE id = 'A'; COMMIT"); err == nil {
				t.Errorf("beside %s a late write is accepted", table)
			}
			s.ok("ROLLBACK; " + begin)
			if err := s.try(d.enter(1, "new") + "INSERT INTO invoices (id) VALUES ('new')"); err == nil {
				t.Errorf("beside %s a mark is not read", table)
			}
			s.ok("ROLLBACK")
		})
	}
}

func TestPartitionsTriggersAndViewsAreGuarded(t *testing.T) {
	d := unguarded(t)
	d.exec(`CREATE TABLE parts (id INT, owner VARCHAR(10) DEFAULT 'A', v INT, PRIMARY KEY (id)) ENGINE=InnoDB PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (10), PARTITION p1 VALUES LESS THAN MAXVALUE);
		INSERT INTO parts VALUES (1, 'A', 0), (11, 'B', 0);
		CREATE VIEW parts_a AS SELECT * FROM parts WHERE owner = 'A'`)
	d.install(d.options("parts", "owner"))
	defer d.uninstallTable("parts")
	// A trigger that is newer than the guard's: its rows are checked as stored.
	d.exec("CREATE TRIGGER rewrite BEFORE INSERT ON parts FOR EACH ROW SET NEW.owner = IF(NEW.v = 66, 'B', NEW.owner)")
	s := d.session()
	s.ok(begin + d.enter(5, "A"))
	for _, script := range []string{
		"UPDATE parts PARTITION (p1) SET v = 1", "INSERT INTO parts PARTITION (p1) VALUES (12, 'B', 1)", "UPDATE parts SET id = id + 20, owner = 'B' WHERE id = 1",
		"INSERT INTO parts VALUES (3, 'A', 66)", "UPDATE parts_a SET owner = 'B'", "DELETE FROM parts",
	} {
		s.fails("TF002", "/B", script)
	}
	s.ok("INSERT INTO parts (id, v) VALUES (4, 1); UPDATE parts SET id = id + 20 WHERE id = 4; UPDATE parts_a SET v = 9; DELETE FROM parts_a; COMMIT")
	d.want("SELECT GROUP_CONCAT(id, owner, v) FROM parts", "11B0")
	// After a reinstallation, the guard sees the name that a BEFORE trigger assigns.
	s.fails("TF002", "/A", begin+d.enter(5, "B")+"INSERT INTO parts VALUES (3, 'A', 66)")
	s.ok("ROLLBACK")
	d.wantFinding(fence.Note, d.name+".parts", "the trigger rewrite fires after the guard's")
	if r := d.install(d.options("parts", "owner")); slices.ContainsFunc(r.Findings, func(f fence.Finding) bool { return f.Subject == d.name+".parts" }) {
		t.Errorf("after another installation: %v", r.Findings)
	}
	s.ok(begin + d.enter(5, "B") + "INSERT INTO parts VALUES (3, 'A', 66); COMMIT")
}

func TestGeneratedColumnNamesOldAndNewRow(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE computed (n INT PRIMARY KEY, base VARCHAR(9), s VARCHAR(9) AS (CONCAT('s', base)) STORED) ENGINE=InnoDB")
	d.install(d.options("computed", "s"))
	defer d.uninstallTable("computed")
	s := d.session()
	s.ok(begin + d.enter(1, "sa") + "INSERT INTO computed (n, base) VALUES (1, 'a'); COMMIT")
	s.fails("TF002", "/sb", begin+d.enter(1, "sa")+"UPDATE computed SET base = 'b'")
	s.fails("TF002", "/sa", "ROLLBACK; "+begin+d.enter(1, "sb")+"UPDATE computed SET base = 'b'")
	s.fails("TF002", "/sb", "ROLLBACK; "+begin+d.enter(1, "sa")+"INSERT INTO computed (n, base) VALUES (2, 'b')")
	s.ok("ROLLBACK; " + begin + d.enter(1, "sa") + d.enter(1, "sb") + "UPDATE computed SET base = 'b'; COMMIT")
	s.fails("TF002", "/sb", "DELETE FROM computed")
	s.ok(begin + d.enter(1, "sb") + "DELETE FROM computed; COMMIT")
}

// A scheduled event has no client, like a replica's thread, but still needs a token.
func TestScheduledEventsNeedAToken(t *testing.T) {
	d := guarded(t)
	d.exec("GRANT EVENT ON " + d.name + ".* TO " + d.app + "@localhost; " +
		"CREATE TABLE said (n INT AUTO_INCREMENT PRIMARY KEY, state CHAR(5)); SET GLOBAL event_scheduler = ON")
	for i, body := range []string{
		"UPDATE invoices SET amount = 99 WHERE id = 'A'",
		"START TRANSACTION; " + d.enter(1, "A") + "UPDATE invoices SET amount = 77 WHERE id = 'A'; COMMIT",
	} {
		d.as(d.app).ok("CREATE EVENT e ON SCHEDULE AT CURRENT_TIMESTAMP DO BEGIN DECLARE v_state CHAR(5) DEFAULT '00000'; " +
			"BEGIN DECLARE EXIT HANDLER FOR SQLEXCEPTION GET DIAGNOSTICS CONDITION 1 v_state = RETURNED_SQLSTATE; " + body + "; END; " +
			"INSERT INTO said (state) VALUES (v_state); END")
		testkit.Until(t, "the event to run", func() bool { return d.text("SELECT COUNT(*) FROM said") == fmt.Sprint(i+1) })
	}
	d.want("SELECT GROUP_CONCAT(state ORDER BY n) FROM said", "TF002,00000")
	d.want("SELECT amount FROM invoices WHERE id = 'A'", "77")
}
