package manual

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
)

// This test runs the console blocks of the docs, one after the other in one shell,
// against a new cluster with the floor of the highwater dev that the page names, and compares what they print.
func TestDocsPrintWhatTheyShow(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t, "starts the binary")
	// Package test/clients/scenarios runs the other examples of the page about pools.
	for _, page := range []string{"docs/reference/http-api.md", "README.md", "docs/develop/pools.md"} {
		t.Run(page, func(t *testing.T) { runDoc(t, page) })
	}
}

func runDoc(t *testing.T, page string) {
	t.Parallel()
	floor := "0"
	if page == "README.md" {
		floor = "auto"
	}
	cluster := clustertest.Start(t, clustertest.Config{Args: []string{"--raft-timeout=1s", "--token-floor=" + floor}})
	waiting := map[string]int{}
	sh := newShell(t, nil, "HIGHWATER_ENDPOINTS="+strings.Join(cluster.Endpoints(), ","))
	sh.follow(page, nil, func(_, c string) string {
		for i, e := range cluster.Endpoints() {
			c = strings.ReplaceAll(c, fmt.Sprintf("http://127.0.0.1:%d", 8400+10*i), e)
		}
		if resource := waiter.FindStringSubmatch(c); resource != nil {
			// Until it is in the queue.
			waiting[resource[1]]++
			c += fmt.Sprintf("\nuntil [ $(curl -s %s/v1/queues/%s | grep -o '\"node\"' | wc -l) = %d ]; do sleep 0.05; done", cluster.Endpoints()[0], resource[1], waiting[resource[1]])
		}
		return c
	})
}

// This test runs docs/operate/first-cluster.md as it stands, ports and all, in a
// network of its own.
func TestFirstClusterWorksAsPrinted(t *testing.T) {
	t.Parallel()
	sh := newIsolatedShell(t)
	sh.follow("docs/operate/first-cluster.md", []string{"A local trial with three nodes"}, func(_, c string) string {
		if strings.HasPrefix(c, "go build") {
			build := `(cd "$CHECKOUT"; ` + strings.Replace(c, "/usr/local/bin", t.TempDir(), 1) + ")"
			return testkit.ByTier(t, "true", "true", build) // the other commands run the binary that is already built
		}
		return c
	})
}

// waiter is a command that waits in a queue.
var waiter = regexp.MustCompile(`/v1/leases/(\S+) .*wait_ms.*&$`)

func TestAlertsFireWhenTheyShould(t *testing.T) {
	testkit.Requires(t, "promtool")
	t.Parallel()
	testkit.Run(t, exec.Command("promtool", "test", "rules", testkit.Path("docs/prometheus/alerts_test.yml"),
		testkit.Path("docs/prometheus/alerts_backup_test.yml"), testkit.Path("docs/prometheus/alerts_proxy_test.yml")))
}
