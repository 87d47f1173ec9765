package main

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// shortLock has a TTL that tests can wait for, and that leaves a loaded machine 750 ms to kill the job.
const shortLock = "exec highwater lock $NAME --ttl 6s "

func TestLockGuardsItsJob(t *testing.T) {
	t.Parallel()
	endpoint := startSingle(t)
	for name, test := range map[string]func(*testing.T, string){
		"KillsTheJobBeforeTheNextHolder": testLockKillsTheJobBeforeTheNextHolder,
		"KillsTheJobAfterARevocation":    testLockKillsTheJobAfterARevocation,
		"KeepsTheLeaseUntilTheJobIsGone": testLockKeepsTheLeaseUntilTheJobIsGone,
		"RunsACommand":                   testLockRunsACommand,
		"MinHold":                        testLockMinHold,
		"Once":                           testLockOnce,
		"Reservations":                   testLockReservations,
		"Pool":                           testLockPool,
		"Seals":                          testLockSeals,
		"Waits":                          testLockWaits,
		"ExecutesLikeFlock":              testLockExecutesLikeFlock,
		"UsesTheTerminalLikeFlock":       testLockUsesTheTerminalLikeFlock,
		"OnATerminal":                    testLockOnATerminal,
	} {
		t.Run(name, func(t *testing.T) { test(t, endpoint) })
	}
}

func testLockKillsTheJobBeforeTheNextHolder(t *testing.T, endpoint string) {
	// signalled sends sig to lock (scope 1) or to its process group (scope -1).
	signalled := func(sig syscall.Signal, scope, code int) func(*lockCase) {
		return func(c *lockCase) {
			p := c.sh(shortLock + "-- sh -c 'timeout 600 ./worker; true'")
			c.await("pid")
			c.must(syscall.Kill(scope*p.Cmd.Process.Pid, sig))
			c.takeOver()
			p.Cmd.Process.Signal(syscall.SIGCONT)
			c.exits(p, code)
		}
	}
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"lock is killed":       signalled(syscall.SIGKILL, 1, -1),
		"its group is killed":  signalled(syscall.SIGKILL, -1, -1),
		"lock is stopped":      signalled(syscall.SIGSTOP, 1, exitLost),
		"its group is stopped": signalled(syscall.SIGSTOP, -1, exitLost),
		"the watchdog is killed": func(c *lockCase) {
			p := c.sh(shortLock + "-- sh -c 'echo $PPID >watchdog; setsid ./worker; true'")
			c.await("pid")
			c.must(syscall.Kill(c.pid("watchdog"), syscall.SIGKILL))
			c.takeOver()
			c.exits(p, exitFailed)
		},
		"both are killed": func(c *lockCase) {
			p := c.sh(shortLock + "-- sh -c 'echo $PPID >watchdog; exec ./worker'")
			c.await("pid")
			testkit.Pause(c.T, p.Cmd.Process.Pid)
			c.must(syscall.Kill(c.pid("watchdog"), syscall.SIGKILL))
			p.Signal(c.T, syscall.SIGKILL)
			c.awaitExit("pid")
		},
		"the cluster is unreachable": func(c *lockCase) {
			target, err := url.Parse(c.endpoint)
			c.must(err)
			proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(target))
			p := c.sh(shortLock + "--endpoints " + proxy.URL + " -- sh -c './worker; true'")
			c.await("pid")
			proxy.Close()
			c.takeOver()
			c.exits(p, exitLost)
			if c.read("terminated") == "" {
				c.Error("the worker got no SIGTERM before SIGKILL")
			}
		},
	})
}

func testLockKillsTheJobAfterARevocation(t *testing.T, endpoint string) {
	revoked := func(script string, options ...func(*exec.Cmd)) func(*lockCase) {
		return func(c *lockCase) {
			p := c.sh(shortLock+script, options...)
			pid := c.pid("pid")
			c.revoke()
			c.exits(p, exitLost)
			if processState(pid) != 'Z' || c.read("terminated") != "" {
				c.Error("the worker was not killed immediately")
			}
		}
	}
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"another process group": revoked("-- sh -c 'timeout 600 ./worker; true'"),
		"an orphan":             revoked("-- sh -c './worker &'"),
		"a daemon":              revoked("-- sh -c '(setsid ./worker &); sleep 600'"),
		"during min-hold":       revoked("--min-hold 1h ./worker"),
		"stderr is closed": func(c *lockCase) {
			r, w, err := os.Pipe()
			c.must(err)
			defer w.Close()
			r.Close()
			revoked("./worker", func(cmd *exec.Cmd) { cmd.Stderr = w })(c)
		},
		"stderr is full": func(c *lockCase) {
			r, w, err := os.Pipe()
			c.must(err)
			defer w.Close()
			p := c.sh(shortLock+"-- sh -c 'yes >&2 & ./worker'", func(cmd *exec.Cmd) { cmd.Stderr = w })
			c.await("pid")
			c.revoke()
			c.awaitExit("pid")
			r.Close()
			c.exits(p, exitLost)
		},
	})
}

func testLockKeepsTheLeaseUntilTheJobIsGone(t *testing.T, endpoint string) {
	outlivesWrapper := func(c *lockCase, p *testkit.Process, code int) {
		c.awaitExit("wrapper")
		c.awaitRenewal()
		c.write("finish", "")
		c.exits(p, code)
		if c.read("finished") == "" || c.held() {
			c.Errorf("finished: %q, still held: %t", c.read("finished"), c.held())
		}
	}
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"a background process": func(c *lockCase) {
			outlivesWrapper(c, c.sh(shortLock+"-- sh -c 'echo $$ >wrapper; ./worker & exit 3'"), 3)
		},
		"another process group": func(c *lockCase) {
			outlivesWrapper(c, c.sh(shortLock+"-- sh -c 'echo $$ >wrapper; timeout 600 ./worker &'"), 0)
		},
		"a worker that cleans up after SIGTERM": func(c *lockCase) {
			p := c.sh(shortLock + "-- sh -c 'echo $$ >wrapper; ./worker; true'")
			c.await("pid")
			p.Signal(c.T, syscall.SIGTERM)
			c.await("terminated")
			outlivesWrapper(c, p, 128+int(syscall.SIGTERM))
		},
		"but not for a daemon": func(c *lockCase) {
			c.exits(c.sh(shortLock+"-- sh -c 'setsid ./worker >/dev/null 2>&1 &'"), 0)
			c.acquire(0)
			c.write("finish", "")
			c.await("finished")
		},
	})
}

func testLockRunsACommand(t *testing.T, endpoint string) {
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"with its token and signals": func(c *lockCase) {
			p := c.sh(`FENCING_TOKEN=7 exec highwater lock $NAME -- sh -c '
				trap "exit 7" USR1; echo $FENCING_RESOURCE $FENCING_TOKEN >env
				while [ -e env ]; do sleep 0.05; done'`)
			got := c.await("env")
			current, err := c.client.Get(c.Context(), c.name)
			c.must(err)
			if want := c.name + " " + current.Token.String(); got != want {
				c.Errorf("the environment has %q, want %q", got, want)
			}
			p.Signal(c.T, syscall.SIGUSR1)
			c.exits(p, 7)
			c.acquire(0)
		},
		"unless a signal ends the wait": func(c *lockCase) {
			c.acquire(0)
			p := c.sh("exec highwater lock $NAME --wait 1h true")
			c.awaitWaiter()
			p.Signal(c.T, syscall.SIGUSR1)
			c.exits(p, exitFailed)
		},
		"or releases the lease if exec fails": func(c *lockCase) {
			c.write("broken", "#!/no/such/interpreter")
			c.exits(c.sh("highwater lock $NAME ./broken"), exitFailed)
			c.acquire(0)
		},
	})
}

func testLockMinHold(t *testing.T, endpoint string) {
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"runs a short job once": func(c *lockCase) {
			const cron = "highwater lock $NAME --min-hold 1h -c 'echo ran >>log; exit 4'"
			c.exits(c.sh(cron), 4)
			c.exits(c.sh(cron), exitHeld)
			if c.held() || c.read("log") != "ran\n" {
				c.Errorf("held: %t, log %q", c.held(), c.read("log"))
			}
		},
		"exits with the conflict code only for a skipped run": func(c *lockCase) {
			c.exits(c.sh("highwater lock $NAME --min-hold 1h --conflict-exit-code 9 -c 'exit 75'"), 75)
			c.exits(c.sh("highwater lock $NAME --conflict-exit-code 9 false 2>errors"), 9)
			c.matches("errors", `^highwater: .*minimum hold.*\n$`)
			c.exits(c.sh("highwater lock -E 0 -q $NAME false 2>errors"), 0)
			c.matches("errors", `^$`)
		},
		"of acquire lasts until it is revoked": func(c *lockCase) {
			c.exits(c.sh("highwater release $NAME --token $(highwater acquire $NAME --ttl 1h --min-hold 1h)"), 0)
			c.exits(c.sh("highwater acquire $NAME 2>refusal"), exitHeld)
			c.matches("refusal", `minimum hold \(\S+ left\)`)
			c.exits(c.sh("highwater revoke $NAME 2>notes"), 0)
			c.matches("notes", `minimum hold of token [1-9]`)
			c.acquire(0)
		},
		"ends on time under a longer TTL": func(c *lockCase) {
			start := time.Now()
			c.exits(c.sh("highwater lock $NAME --ttl 1h --min-hold 1500ms true"), 0)
			c.acquire(time.Minute)
			if took := time.Since(start); took < 1499*time.Millisecond {
				c.Errorf("released after %v", took)
			}
		},
		"does not extend a longer job": func(c *lockCase) {
			c.exits(c.sh("highwater lock $NAME --min-hold 10ms sleep 0.02"), 0)
			c.acquire(0)
		},
	})
}

func testLockPool(t *testing.T, endpoint string) {
	const show = `'echo "${FENCING_SLOT-none} $FENCING_RESOURCE" >>result'`
	runLockCases(t, endpoint, map[string]func(*lockCase){
		"exports the slot, but not to a nested lock": func(c *lockCase) {
			c.write("job", "sh -c "+show+"; highwater lock $NAME/7 -c "+show)
			c.exits(c.sh("highwater acquire $NAME --limit 2 --ttl 1h 2>notes"), 0)
			c.exits(c.sh("highwater lock $NAME --limit 2 ./job"), 0)
			c.matches("notes", `acquired NAME/0 \(slot 0\)`)
			c.matches("result", `^1 NAME/1\nnone NAME/7\n$`)
			c.exits(c.sh("highwater acquire $NAME --limit 2 --ttl 1h"), 0)
			c.exits(c.sh("highwater lock $NAME --limit 2 true"), exitHeld)
		},
		"passes a killed holder's slot to a waiter": func(c *lockCase) {
			c.exits(c.sh("highwater acquire $NAME --limit 2 --ttl 1h"), 0)
			holder := c.sh(shortLock + "--limit 2 ./worker")
			c.await("pid")
			waiter := c.sh("exec highwater lock $NAME --limit 2 --wait 1h -c " + show)
			c.awaitWaiter()
			holder.Signal(c.T, syscall.SIGKILL)
			c.exits(waiter, 0)
			c.matches("result", `^1 NAME/1\n$`)
		},
		"lists a waiter until it is interrupted": func(c *lockCase) {
			c.exits(c.sh("highwater acquire $NAME --limit 1 --ttl 1h --holder first >token"), 0)
			waiter := c.sh("exec highwater lock $NAME --limit 1 --ttl 1h --wait 1h --holder second true")
			c.awaitWaiter()
			c.exits(c.sh("highwater list $NAME/ >table && highwater list $NAME/ --json >json"), 0)
			c.matches("table", `NAME/0 +\d+ +first .*\n\nWAITER +LIMIT +WAITED\nsecond +1 `)
			c.matches("json", `^\{"leases":\[\{"resource":"NAME/0".*"waiters":\[\{"holder":"second".*"limit":1`)
			waiter.Signal(c.T, syscall.SIGTERM)
			c.exits(waiter, exitFailed)
			c.exits(c.sh("highwater release $NAME/0 --token $(cat token) && highwater list $NAME/ --json >json"), 0)
			c.matches("json", `^\{"leases":\[\]\}\n$`)
		},
	})
}

func TestLockSurvivesAFrozenFollower(t *testing.T) {
	t.Parallel()
	n := startNodes(t)
	leader := n.AwaitLeader()
	endpoint := func(offset int) string { return n.Endpoint((leader + offset) % 3) }
	c := newLockCase(t, endpoint(1), endpoint(2), endpoint(0))
	p := c.sh("exec highwater lock $NAME --ttl 5s -- sh -c 'echo $$ >pid; ./await frozen; sleep 5'")
	c.await("pid")
	testkit.Pause(t, n.Process((leader+1)%3).Pid())
	c.write("frozen", "")
	c.exits(p, 0)
}
