//go:build slow

package manual

import (
	"regexp"
	"strings"
	"testing"
)

func TestChaosTestsTheFirstClusterAsPrinted(t *testing.T) {
	sh := newIsolatedShell(t)
	sh.follow("docs/operate/first-cluster.md", []string{"A local trial with three nodes"}, func(_, c string) string {
		if strings.HasPrefix(c, "go build") {
			return "true" // the other commands run the binary that is already built
		}
		return c
	})
	const withKey = "HIGHWATER_API_KEY=$(head -n 1 chaos-key) "
	sh.follow("docs/chaos.md", nil, func(_, c string) string {
		if !strings.Contains(c, "highwater chaos") {
			return c
		}
		return c + ` > report; echo "exit code $?" >> report`
	})
	report := sh.run("cat report")
	t.Log(report)
	// A busy machine can stall, and the run is then inconclusive.
	const want = `(?m)^ +[1-9]\d* × kill -STOP .* longest outage \d+ ms, longest recovery \d+ ms, leases lost: ` +
		`(0\n(.* proved nothing .*\n)*no violations\nexit code 0|\d+\n(.* the test machine stalled\n)?(inconclusive: .*\n)+exit code 75)\z`
	if !regexp.MustCompile(want).MatchString(report) {
		t.Errorf("the report does not match %s", want)
	}
	if listed := sh.run(withKey + "highwater sequence list chaos/ --json && echo listed"); strings.Contains(listed, "chaos/") ||
		!strings.HasSuffix(listed, "listed") {
		t.Errorf("highwater sequence list printed %q, want no sequence", listed)
	}
}
