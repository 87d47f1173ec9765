package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

const onceLock = "exec highwater lock $NAME --ttl 6s --once today --wait 5m "

func (c *lockCase) record() lease.Lease {
	c.Helper()
	record, err := c.client.Get(c.Context(), c.name+"/.done/today")
	c.must(err)
	return record
}

// takesOver checks that a waiting host runs the job after end has ended the first host's, which exits with code.
func takesOver(script string, code int, end func(*lockCase, *testkit.Process)) func(*lockCase) {
	return func(c *lockCase) {
		c.write("job", script+"\necho $$ >pid; ./await finish; exit 3")
		first := c.sh(onceLock + "./job")
		c.await("pid")
		second := c.sh(onceLock + "--holder second -c 'echo second >>runs'")
		c.awaitWaiter()
		end(c, first)
		c.exits(second, 0)
		c.exits(first, code)
		c.matches("runs", "^second\n$")
		if holder := c.record().Holder; holder != "second" {
			c.Errorf("the record names %q, want second", holder)
		}
	}
}

func testLockOnce(t *testing.T, endpoint string) {
	signal := func(sig syscall.Signal) func(*lockCase, *testkit.Process) {
		return func(c *lockCase, p *testkit.Process) { c.must(p.Cmd.Process.Signal(sig)) }
	}
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"takes over after a failure": takesOver("", 3, func(c *lockCase, _ *testkit.Process) { c.write("finish", "now") }),
		"takes over after a loss":    takesOver("", exitLost, func(c *lockCase, _ *testkit.Process) { c.revoke() }),
		"takes over after a crash":   takesOver("", -1, signal(syscall.SIGKILL)),
		"takes over after an exit 0 that SIGTERM caused": takesOver(
			"trap 'exit 0' TERM", 128+int(syscall.SIGTERM), signal(syscall.SIGTERM)),
		"skips a success until it is revoked": func(c *lockCase) {
			first := c.sh(onceLock + "--holder first -c 'echo first >>runs; ./await finish'")
			c.await("runs")
			second := c.sh(onceLock + "-c 'echo second >>runs' 2>notes")
			c.awaitWaiter()
			c.exits(c.sh(onceLock+"--wait 10ms false"), exitHeld)
			c.write("finish", "now")
			c.exits(first, 0)
			c.exits(second, 0)
			c.matches("notes", `skipped, because the run today has succeeded on "first"`)
			c.exits(c.sh("highwater list $NAME/ >list"), 0)
			c.matches("list", `NAME/.done/today .* first .*\d{4}-\d\d-\d\dT`)
			c.exits(c.sh(onceLock+"--once tomorrow -c 'echo tomorrow >>runs'"), 0)
			c.exits(c.sh("highwater revoke $NAME/.done/today && "+onceLock+"-c 'echo again >>runs'"), 0)
			c.matches("runs", "^first\ntomorrow\nagain\n$")
			c.acquire(0) // as by a later run
			c.exits(c.sh(onceLock+"--quiet false 2>notes"), 0)
			c.matches("notes", "^$")
		},
		"keeps a record for as long as it is told": func(c *lockCase) {
			c.exits(c.sh(onceLock+"--keep 1h true"), 0)
			c.exits(c.sh(onceLock+"false"), 0)
			if left := c.record().Remaining; left > time.Hour {
				c.Errorf("the record has %v left, want at most 1h", left)
			}
			c.exits(c.sh(onceLock+"--keep 744h false"), 0)
			if left := c.record().Remaining; left < 23*time.Hour {
				c.Errorf("the record has %v left after a skip, want 24h", left)
			}
		},
		"records a success after an outage": func(c *lockCase) {
			node, err := url.Parse(endpoint)
			c.must(err)
			var refused atomic.Int32
			relay := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				// Unlike no-leader, this response ends the client's own retries at once.
				if r.Method == http.MethodPost && c.read("runs") != "" && refused.Add(1) <= 2 {
					if refused.Load() == 1 {
						panic(http.ErrAbortHandler)
					}
					w.Header().Set("Content-Type", "application/problem+json")
					w.WriteHeader(http.StatusNotFound)
					w.Write([]byte(`{"type":"urn:highwater:problem:not-found"}`))
				} else if r.Header.Get("Upgrade") != "" {
					http.NotFound(w, r)
				} else {
					httputil.NewSingleHostReverseProxy(node).ServeHTTP(w, r)
				}
			}))
			defer relay.Close()
			c.exits(c.sh(onceLock+"--endpoints "+relay.URL+" -c 'echo ran >runs'"), 0)
			c.record()
			if n := refused.Load(); n < 3 {
				c.Errorf("lock made %d attempts to record, want 3", n)
			}
		},
		"follows the manual": func(c *lockCase) {
			c.write("backup", "echo ran >>runs")
			own := strings.NewReplacer("cron/backup", c.name, "/usr/local/bin/", "./", "$(date -I)", "today")
			crontab := strings.Split(testkit.BlockWith(c, "docs/develop/cron.md", "crontab", "--once"), "\n")
			job, alert := own.Replace(crontab[0][len("0 2 * * * "):]), own.Replace(crontab[1][len("0 9 * * * "):])
			c.exits(c.sh("{ "+alert+"; } >mail 2>&1"), 0)
			c.matches("mail", "has not succeeded")
			c.exits(c.sh("{ "+job+" && "+job+" && "+alert+"; } >mail 2>&1"), 0)
			c.matches("mail", "^$")
			c.matches("runs", "^ran\n$")
		},
		"refuses what would not run once": func(c *lockCase) {
			for _, flags := range []string{
				"--once ''", "--once '$(date -I)'", "--once a/b", "--wait 0s", "--min-hold 1m", "--limit 2", "--keep 0s",
			} {
				c.exits(c.sh(onceLock+flags+" true 2>errors"), exitUsage)
				c.matches("errors", "--once|--keep")
			}
			c.exits(c.sh("highwater lock $NAME --keep 1h true"), exitUsage)
		},
	})
}
