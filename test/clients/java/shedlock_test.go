//go:build slow

package java

import (
	"database/sql"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/mytest"
	"github.com/highwater/highwater/test/internal/pgtest"
)

const springPage = "clients/java/spring.md"

// shopHeader has what an IDE would add to the manual's classes.
const shopHeader = `package shop;
import static org.junit.jupiter.api.Assertions.*;
import io.github.highwater.*;
import io.github.highwater.spring.*;
import io.github.highwater.testing.*;
import org.junit.jupiter.api.*;
import org.springframework.beans.factory.annotation.*;
import org.springframework.boot.test.context.*;
import org.springframework.context.annotation.*;
import org.springframework.jdbc.core.*;
`

// billsTwice completes the manual's test class. The second run needs new fixtures during the first one's minimum hold.
const billsTwice = `
@RepeatedTest(2) void bills(@Autowired Billing billing) {
	billing.bill();
	assertEquals(107, jdbc.queryForObject("SELECT amount FROM invoices", Integer.class));
}}`

// The libraries must be in the local Maven repository, where stage clients installs them.
func TestShedLockStepsWorkAsPrinted(t *testing.T) {
	testkit.Requires(t, "mvn")
	shop := project{t, t.TempDir()}
	must(t, os.CopyFS(shop.dir, os.DirFS("testdata/shedlock")))
	block := func(language, word string) string { return testkit.BlockWith(t, springPage, language, word) }

	pom, err := os.ReadFile(filepath.Join(shop.dir, "pom.xml"))
	must(t, err)
	removal := regexp.MustCompile("Remove every dependency of the group `(.*?)`")
	group := removal.FindStringSubmatch(testkit.Read(t, springPage))
	if group == nil {
		t.Fatalf("%s does not say which dependencies to remove", springPage)
	}
	old := regexp.MustCompile(`(?s)<dependency>\s*<groupId>` + regexp.QuoteMeta(group[1]) + `<.*?</dependency>`)
	shop.remove("pom.xml")
	shop.add("pom.xml", strings.Replace(old.ReplaceAllString(string(pom), ""),
		"</dependencies>", block("xml", "highwater-shedlock")+"</dependencies>", 1))
	shop.add("src/main/resources/application.properties", block("properties", "highwater.endpoints"))
	shop.remove("src/main/java/shop/Locks.java")
	shop.run(nil, block("sh", "postgresql/V2__guard.sql"))
	shop.run(nil, block("sh", "mariadb/V2__guard.sql"))
	shop.add("src/main/resources/application.properties", block("properties", "spring.flyway"))
	shop.add("src/test/java/shop/TestLocks.java", shopHeader+block("java", "class TestLocks"))
	shop.add("src/test/resources/config/application.properties", block("properties", "transactions.enabled"))
	shop.run(nil, "mvn -B -q package -DfailIfNoTests")
	t.Run("MariaDB", func(t *testing.T) { deployOnMariaDB(t, shop) })

	server := pgtest.Start(t)
	run(t, nil, "psql", server.TCPURL("postgres"), "-c", "CREATE USER app PASSWORD 'app'",
		"-c", "CREATE DATABASE production OWNER app", "-c", "CREATE DATABASE tests OWNER app")
	on := func(database string) []string {
		return []string{shortLivedJVM, "SPRING_DATASOURCE_URL=" + jdbcURL(t, server.TCPURL(database))}
	}

	db := server.Open(t, "postgres", "production")
	deploy(t, shop, db, append(on("production"), endpoints(clustertest.Single(t))))
	const unfenced = "UPDATE invoices SET amount = 0"
	_, err = db.Exec(unfenced)
	must(t, err)

	shop.run(nil, block("sh", "V3__report_guard.sql"))
	shop.run(nil, block("sh", "V4__enforce_guard.sql"))
	fixtures := strings.TrimSuffix(strings.TrimSpace(block("java", "class BillingTest")), "}")
	shop.add("src/test/java/shop/BillingTest.java", shopHeader+fixtures+billsTwice)
	shop.run(on("tests"), "mvn -B -q test -Dtest=BillingTest")
	enforced := server.Open(t, "postgres", "tests")
	_, err = enforced.Exec("INSERT INTO invoices (id, amount) VALUES ('B-1043', 1)")
	must(t, err)
	if _, err := enforced.Exec(unfenced); err == nil || !strings.Contains(err.Error(), "TF002") {
		t.Errorf("a write without a token returned %v, want TF002", err)
	}
}

// deploy starts the application, and waits until its job has written.
func deploy(t *testing.T, shop project, db *sql.DB, env []string) {
	deployed := testkit.Start(t, testbin.Command(t, env,
		"java", "-jar", filepath.Join(shop.dir, "target/shop.jar"), "--billing.cron=* * * * * *"))
	deployed.AwaitOutput(t, strings.Split(testkit.BlockWith(t, "clients/java/spring-reference.md", "text", "fencing"), ";")[0], 1)
	testkit.Until(t, "the job's write", func() bool {
		var amount int
		must(t, db.QueryRow("SELECT amount FROM invoices").Scan(&amount))
		return amount == 107
	})
}

// deployOnMariaDB also verifies the guard, because Flyway could drop the comments that the server executes.
func deployOnMariaDB(t *testing.T, shop project) {
	server := mytest.Start(t)
	server.Run(t, `CREATE DATABASE production CHARACTER SET utf8mb4; CREATE USER app IDENTIFIED BY 'app';
		GRANT SELECT, INSERT, UPDATE, DELETE ON production.* TO app`)
	address := overTCP(t, server.Socket(t)) + "/production"
	env := []string{
		shortLivedJVM, endpoints(clustertest.Single(t)), "SPRING_DATASOURCE_URL=jdbc:mariadb://" + address,
		"SPRING_DATASOURCE_USERNAME=app", "SPRING_DATASOURCE_PASSWORD=app",
		"SPRING_FLYWAY_USER=root", "SPRING_FLYWAY_PASSWORD=",
	}
	db := server.Open(t, "root", "production")
	deploy(t, shop, db, env)
	run(t, env, "env", "highwater", "fence", "verify", "mysql://root@"+address)

	enforce := strings.NewReplacer("postgres://", "mysql://", "--no-transaction", "--writer app@%", "postgresql", "mariadb")
	for _, migration := range []string{"V3__report_guard.sql", "V4__enforce_guard.sql"} {
		project{t, shop.dir}.run(nil, enforce.Replace(testkit.BlockWith(t, springPage, "sh", migration)))
	}
	files := "filesystem:" + shop.dir + "/src/main/resources/db/vendor/mariadb"
	deploy(t, shop, db, append(env, "SPRING_FLYWAY_LOCATIONS=classpath:db/migration,"+files)) // only migrates
	run(t, env, "env", "highwater", "fence", "verify", "--static", "mysql://root@"+address)
	if _, err := db.Exec("UPDATE invoices SET amount = 0"); err == nil || !strings.Contains(err.Error(), "TF002") {
		t.Errorf("a write without a token returned %v, want TF002", err)
	}
}

// project is a directory that a test edits as a user would.
type project struct {
	t   *testing.T
	dir string
}

// add appends text to a file, which it creates if necessary.
func (p project) add(name, text string) {
	path := filepath.Join(p.dir, name)
	must(p.t, os.MkdirAll(filepath.Dir(path), 0o755))
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	must(p.t, err)
	_, err = file.WriteString(text + "\n")
	must(p.t, err)
	must(p.t, file.Close())
}

func (p project) remove(name string) { must(p.t, os.Remove(filepath.Join(p.dir, name))) }

func (p project) run(env []string, script string) {
	run(p.t, append(env, shortLivedJVM), "sh", "-ec", `cd "$0"; `+script, p.dir)
}
