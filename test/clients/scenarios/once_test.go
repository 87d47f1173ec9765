package scenarios

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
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

// impatientDrivers returns the command of each client's driver, whose requests time out after two seconds.
func impatientDrivers(t *testing.T) map[string][]string {
	testkit.Requires(t, python)
	commands := map[string][]string{"typescript": {"node", nodeScript(t, "driver.js"), "real", "2000"}}
	for _, mode := range []string{"blocking", "asyncio"} {
		commands[mode] = []string{python, testkit.Path("clients/python/tests/driver.py"), mode, "2000"}
	}
	if javaCommand != nil {
		commands["java"] = javaCommand(t, "Driver", "real", "2000")
	}
	return commands
}

// The outage outlasts both the client's timeout and the lease.
func TestRunOnceRecordsASuccessAfterAnOutage(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	for name, args := range testkit.Cases(t, impatientDrivers(t), "asyncio") {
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

// exhaustedQuota starts a node whose API key has room for only one more lease. It returns a gateway that presents that key.
// When the node has refused a few requests for the quota, the gateway makes room.
func exhaustedQuota(t *testing.T) (c *cluster, gateway string, refusals *atomic.Int32) {
	highwater, path := testbin.Current(t), filepath.Join(t.TempDir(), "keys")
	key := strings.Fields(run(t, nil, highwater, "key", "new", "--name=app", "--right=lease:*", "--right=operate:*", "--quota=leases=2"))
	must(t, os.WriteFile(path, []byte(key[len(key)-1]), 0o600))
	c = launch(t, highwater, 1, "--auth-file", path)
	var err error
	c.admin, err = client.New(client.Config{Endpoints: c.Endpoints(), APIKey: key[0], RetryFor: patience})
	must(t, err)
	c.take("other", time.Hour)

	refusals = new(atomic.Int32)
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: c.Addr(0)})
			r.Out.Header.Set("Authorization", "Bearer "+key[0])
		},
		ModifyResponse: func(r *http.Response) (err error) {
			if r.StatusCode == http.StatusTooManyRequests && refusals.Add(1) == quotaRefusals {
				_, err = c.admin.Revoke(t.Context(), lease.RevokeRequest{Resource: "other"})
			}
			return err
		},
	})
	t.Cleanup(server.Close)
	return c, server.URL, refusals
}

// quotaRefusals exceeds the attempts that one call of an impatient driver makes.
const quotaRefusals = 5

func TestRunOnceRecordsASuccessWhenItsQuotaHasRoomAgain(t *testing.T) {
	t.Parallel()
	commands := impatientDrivers(t)
	commands["lock"] = nil
	for name, args := range testkit.Cases(t, commands, "lock") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, gateway, refusals := exhaustedQuota(t)
			resource := "job"
			if args == nil {
				run(t, []string{endpoints(gateway)}, testbin.Current(t), "lock", resource, "--once=today", "--wait=1m", "true")
			} else {
				d := driver{t, c, startDriverWith(t, endpoints(gateway), args...)}
				d.once(instruction{ID: "a"})
				d.granted("a")
				d.await("finish", "a", "ran")
				resource = d.name()
			}
			if _, err := c.admin.Get(t.Context(), resource+"/.done/today"); err != nil || refusals.Load() < quotaRefusals {
				t.Errorf("reading the record returned %v after %d refusals, want a record after %d", err, refusals.Load(), quotaRefusals)
			}
		})
	}
}
