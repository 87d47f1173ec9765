package scenarios

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// once starts a host's turn at a run, which by default is "today" and has an unlimited wait.
func (d driver) once(i instruction) {
	d.t.Helper()
	i.Op, i.Name, i.Run, i.WaitMS = "once", d.name(), cmp.Or(i.Run, "today"), cmp.Or(i.WaitMS, -1)
	d.expect(i, "started")
}

func runRepeatsUntilItSucceeds(d driver) {
	record := instruction{Op: "get", Name: d.name() + "/.done/today"}
	d.once(instruction{ID: "failing"})
	d.granted("failing")
	d.once(instruction{ID: "losing", TTLMS: ttl.Milliseconds(), WaitMS: patience.Milliseconds()})
	d.expect(instruction{Op: "finish", ID: "failing", Name: "failure"}, "failed")
	d.granted("losing")
	d.once(instruction{ID: "succeeding"})
	d.revoke(d.name())
	d.await("lost", "losing", "lost")
	d.await("finish", "losing", "error lease-lost")
	d.granted("succeeding")
	d.expect(record, "free")

	d.once(instruction{ID: "waiting"})
	d.once(instruction{ID: "impatient", WaitMS: 100})
	d.await("finish", "impatient", "error lease-held")
	d.await("finish", "succeeding", "ran")
	d.await("finish", "waiting", "skipped")
	if got := d.expect(record, "held"); !strings.Contains(got, " succeeding ") {
		d.t.Errorf("the record is %q, want the holder succeeding", got)
	}
	d.get("free")

	d.once(instruction{ID: "next", Run: "tomorrow"})
	d.granted("next")
	d.once(instruction{ID: "late"})
	d.await("finish", "late", "skipped") // without waiting for the next run
	d.await("finish", "next", "ran")
	d.revoke(record.Name)
	d.once(instruction{ID: "rerun"})
	d.await("finish", "rerun", "ran")
}

func runSharesTheRecordsOfLock(d driver) {
	// A restore by v0.17.0 leaves a minimum hold in place of a record.
	d.start(instruction{ID: "restore", Name: d.name() + "/.done/restored", MinHoldMS: 3_600_000})
	d.granted("restore")
	d.await("leave", "restore", "done")
	d.once(instruction{ID: "a", Run: "restored"})
	d.await("finish", "a", "skipped")
	if d.cluster == nil {
		return
	}
	lock := func(name, command string) {
		run(d.t, []string{d.cluster.via(0)}, "env", "highwater", "lock", d.name(), "--once", name, "--wait", "1m", command)
	}
	lock("today", "true")
	d.once(instruction{ID: "b"})
	d.await("finish", "b", "skipped")
	d.once(instruction{ID: "c", Run: "2027-01-08T02:00+00:00"})
	d.await("finish", "c", "ran")
	lock("2027-01-08T02:00+00:00", "false")
	record, err := d.cluster.admin.Get(d.t.Context(), d.name()+"/.done/2027-01-08T02:00+00:00")
	if err != nil || record.TTL != 24*time.Hour {
		d.t.Errorf("the record has the TTL %v (%v), want 24h", record.TTL, err)
	}
}

func runNeedsANameAndAWait(d driver) {
	for _, i := range []instruction{
		{Run: "today"}, {WaitMS: -1}, {WaitMS: -1, Run: "$(date -I)"}, {WaitMS: -1, Run: "a/b"}, {WaitMS: -1, Run: "today\n"},
		{WaitMS: -1, Run: strings.Repeat("x", 505)},
	} {
		i.Op, i.ID, i.Name = "once", "a", d.name()
		d.expect(i, "started")
		field := map[bool]string{true: "wait", false: "run"}[i.WaitMS == 0]
		if message := d.await("finish", "a", "error bad-request"); !strings.Contains(strings.ToLower(message), field) {
			d.t.Errorf("the error does not name %s: %s", field, message)
		}
	}
}

// The outage outlasts both the client's timeout and the lease.
func TestRunOnceRecordsASuccessAfterAnOutage(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	testkit.Requires(t, python)
	commands := map[string][]string{"typescript": {"node", nodeScript(t, "driver.js"), "real", "2000"}}
	for _, mode := range []string{"blocking", "asyncio"} {
		commands[mode] = []string{python, testkit.Path("clients/python/tests/driver.py"), mode, "2000"}
	}
	if javaCommand != nil {
		commands["java"] = javaCommand(t, "Driver", "real", "2000")
	}
	for name, args := range testkit.Cases(t, commands, "asyncio") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			network := startRelay(t, c.Addr(0))
			d := driver{t, c, startDriverWith(t, endpoints(network.url), args...)}
			d.once(instruction{ID: "a", TTLMS: 6000})
			d.granted("a")
			network.cutOff()
			outcome := make(chan string, 1)
			go func() { outcome <- d.perform(instruction{Op: "finish", ID: "a"}) }()
			c.take(d.name(), time.Hour)
			network.down.Store(false)
			if got := <-outcome; got != "ran" {
				t.Errorf("finish printed %q, want ran", got)
			}
			_, err := c.admin.Get(t.Context(), d.name()+"/.done/today")
			must(t, err)
		})
	}
}
