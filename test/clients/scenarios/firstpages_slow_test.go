//go:build slow

package scenarios

import (
	"os"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Maven installs into a repository of its own, so that it replaces no jar that another test is using.
func TestJavaFirstPageLeadsToAFencedJob(t *testing.T) {
	testkit.Requires(t, "mvn", "psql")
	t.Parallel()
	home, err := os.UserHomeDir()
	must(t, err)
	followFirstPage(t, "clients/java/README.md", []string{
		checkoutOf(t, "java"), "MAVEN_OPTS=-XX:+UseSerialGC -XX:TieredStopAtLevel=1",
		"MAVEN_ARGS=" + os.Getenv("MAVEN_ARGS") + " -B -Dmaven.repo.local=" + t.TempDir() +
			" -Dmaven.repo.local.tail=" + home + "/.m2/repository",
	})
}
