//go:build java

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// compileJava builds a copy, so that another Maven run cannot replace the classes of a running worker.
var compileJava = sync.OnceValues(func() ([]byte, error) {
	const script = `tar -c --exclude target java | tar -xC "$0" && cd "$0/java" &&
		mvn -B -q -pl highwater-testing -am test-compile dependency:build-classpath -Dmdep.outputFile=target/classpath`
	return exec.Command("sh", "-c", script, scratch).CombinedOutput()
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
