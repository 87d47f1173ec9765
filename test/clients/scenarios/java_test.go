//go:build slow

package scenarios

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// mavenDriver compiles the worker and the driver, and lists their libraries.
const mavenDriver = `MAVEN_OPTS='-XX:+UseSerialGC -XX:TieredStopAtLevel=1' mvn -B -q -pl highwater-testing -am \
	test-compile dependency:build-classpath -Dmdep.outputFile=target/classpath`

// compileJava builds a copy, so that another Maven run cannot replace the classes of a running worker.
var compileJava = sync.OnceValues(func() ([]byte, error) {
	const script = `tar -cC "$1" --exclude target java | tar -xC "$0" && cd "$0/java" && ` + mavenDriver
	return exec.Command("sh", "-c", script, scratch, testkit.Path("clients")).CombinedOutput()
})

// javaClasspath has the client, the testing kit, and the worker and driver.
func javaClasspath(t testing.TB) string {
	if out, err := compileJava(); err != nil {
		t.Fatalf("mvn: %v\n%s", err, out)
	}
	target := filepath.Join(scratch, "java/highwater-testing/target")
	libraries, err := os.ReadFile(target + "/classpath")
	must(t, err)
	return target + "/test-classes:" + target + "/classes:" + string(libraries)
}

func init() {
	javaCommand = func(t testing.TB, class string, args ...string) []string {
		return append([]string{
			"env", "LC_ALL=C.UTF-8",
			"_JAVA_SR_SIGNUM=40", // the JVM would otherwise reserve SIGUSR2
			"java", "-Xmx64m", "-XX:+ExitOnOutOfMemoryError", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
			"-Dsun.net.inetaddr.ttl=0", // the JVM's cache would hide a failed resolver
			"-cp", javaClasspath(t), "io.github.highwater.testing." + class,
		}, args...)
	}
}

func TestJavaClientThatReconnectsTooLateStepsDownAndIsFenced(t *testing.T) {
	t.Parallel()
	java, c := language{"java", javaCommand(t, "Worker")}, startCluster(t, 1)
	url, db := startPostgres(t)
	_, err := db.Exec(payments)
	must(t, err)
	guardPayments(t, url)
	pay := func(token, amount string) error {
		_, err := db.Exec("SELECT fence.enter('invoices/a', " + token + "); INSERT INTO payments VALUES ('a', " + amount + ")")
		return err
	}
	network := startRelay(t, c.Addr(0))
	j := job{Resources: []string{"invoices/a"}, TTLMS: ttl.Milliseconds(), WaitMS: -1}
	leader := java.start(t, j, endpoints(network.url))
	old := leader.expect("held")
	must(t, pay(old, "1"))

	network.cutOff()
	successor := java.start(t, j, c.via(0))
	must(t, pay(successor.expect("held"), "2"))
	network.down.Store(false)
	leader.expect("error lease-lost")
	if err := pay(old, "3"); err == nil || !strings.Contains(err.Error(), "TF001") {
		t.Errorf("the late write got %v, want TF001", err)
	}
	successor.finish()
}

func TestJavaClientThatFreezesLeavesTheQueueAndReturns(t *testing.T) {
	t.Parallel()
	java, c := language{"java", javaCommand(t, "Worker")}, startCluster(t, 1)
	c.take("queue", time.Hour)
	waiters := workers{java.start(t, job{Resources: []string{"queue"}, WaitMS: patience.Milliseconds()}, c.via(0))}
	c.awaitWaiters("queue", 1)
	waiters.pause()
	c.awaitWaiters("queue", 0)
	waiters.signal(syscall.SIGCONT)
	c.awaitWaiters("queue", 1)
	c.handOver("queue", waiters)
}
