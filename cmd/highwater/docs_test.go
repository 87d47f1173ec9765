package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"
)

// This test runs the console blocks of the docs, one after the other in one shell,
// against a new development cluster, and compares what they print.
func TestDocsPrintWhatTheyShow(t *testing.T) {
	t.Parallel()
	fullSuiteOnly(t)
	for _, page := range []string{"docs/reference/http-api.md", "README.md"} {
		t.Run(page, func(t *testing.T) { runDoc(t, page) })
	}
}

func runDoc(t *testing.T, page string) {
	dev := Dev{Nodes: 3, LogLevel: "off", raftTimeout: time.Second}
	if err := dev.Validate(); err != nil {
		t.Fatal(err)
	}
	cluster, err := dev.Start(t.Context(), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := cluster.Close(); err != nil {
			t.Error(err)
		}
	}()
	waiting := map[string]int{}
	sh := newShell(t, nil, "HIGHWATER_ENDPOINTS="+strings.Join(cluster.endpoints(), ","))
	sh.follow(page, nil, func(_, c string) string {
		for i, e := range cluster.endpoints() {
			c = strings.ReplaceAll(c, fmt.Sprintf("http://127.0.0.1:%d", 8400+10*i), e)
		}
		if resource := waiter.FindStringSubmatch(c); resource != nil {
			// Until it is in the queue.
			waiting[resource[1]]++
			c += fmt.Sprintf("\nuntil [ $(curl -s %s/v1/queues/%s | grep -o '\"node\"' | wc -l) = %d ]; do sleep 0.05; done", cluster.endpoints()[0], resource[1], waiting[resource[1]])
		}
		return c
	})
}

// This test runs docs/operate/first-cluster.md as it stands, ports and all, in a
// network of its own.
func TestFirstClusterWorksAsPrinted(t *testing.T) {
	t.Parallel()
	sh := newIsolatedShell(t)
	sh.follow("docs/operate/first-cluster.md", nil, func(_, c string) string {
		if strings.HasPrefix(c, "go build") {
			return `(cd "$CHECKOUT"; ` + strings.Replace(c, "/usr/local/bin", t.TempDir(), 1) + ")"
		}
		return c
	})
}

// waiter is a command that waits in a queue.
var waiter = regexp.MustCompile(`/v1/leases/(\S+) .*wait_ms.*&$`)
