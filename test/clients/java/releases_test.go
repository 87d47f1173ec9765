//go:build slow

package java

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestSpringJobsThatSucceededWithTheLatestReleaseStillSucceed(t *testing.T) {
	testkit.Requires(t, "mvn", "git")
	seeds := append([]string{"simple"}, strings.Fields(*springSeeds)...)
	// Each starter gets servers of its own, because one that fails can leave locks behind.
	servers := func(t *testing.T) []string {
		return append(applicationsOnPostgres(t), endpoints(clustertest.Single(t)))
	}
	compileApplications(t, libraries, "boot3")
	current := compareApplications(t, "boot3", servers(t), seeds)

	directory := applicationsAt(t, testbin.Latest())
	compileApplications(t, directory, "boot3")
	command := comparison(t, directory, "boot3", seeds)
	// The exit code is 1 if the release has a fault that was fixed later.
	out, err := testbin.Command(t, append(servers(t), shortLivedJVM), command...).CombinedOutput()
	summary := regexp.MustCompile(`\d+ applications, \d+ jobs, \d+ failures`).Find(out)
	released := succeededJob.FindAllString(string(out), -1)
	if summary == nil || len(released) == 0 {
		t.Fatalf("the comparison returned %v, want a summary and jobs that succeeded:\n%s", err, out)
	}
	t.Logf("%s; %d jobs succeeded, and %d do now", summary, len(released), len(current))
	for _, job := range released {
		if !slices.Contains(current, job) {
			t.Errorf("only with the release: %s", job)
		}
	}
}

// applicationsAt returns a directory with a release's Java libraries and this checkout's applications.
func applicationsAt(t *testing.T, commit string) string {
	directory := t.TempDir()
	run(t, nil, "git", "-C", libraries, "archive", "-o", directory+"/source.tar", commit)
	run(t, nil, "tar", "-xf", directory+"/source.tar", "-C", directory, "--exclude", "spring-applications")
	must(t, os.CopyFS(directory+"/spring-applications/src", os.DirFS(libraries+"/spring-applications/src")))

	parent, err := os.ReadFile(directory + "/pom.xml")
	must(t, err)
	pom, err := os.ReadFile(libraries + "/spring-applications/pom.xml")
	must(t, err)
	version := regexp.MustCompile(`highwater-parent</artifactId>\s*<version>.*</version>`)
	must(t, os.WriteFile(directory+"/spring-applications/pom.xml", version.ReplaceAllLiteral(pom, version.Find(parent)), 0o644))
	return directory
}
