package scenarios

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// instruction is a line of JSON on a driver's standard input. A driver makes the calls of one client, real or from a
// testing kit. It prints one line for each instruction, which is "error CODE MESSAGE" or:
//
//	hold       "started": the hold runs in the background, and stays in its block until "leave"
//	granted    "held TOKEN", once the block is entered
//	slot       "slot N RESOURCE", or "slot none RESOURCE" without a limit
//	lost       "lost", once the holder is told
//	progress   "progressed"
//	leave      "done", once the hold has returned
//	cancel     "cancelled", once a hold that has not been granted has returned (not for Python's blocking client)
//	once       "started": like hold, but the block is the work of run_once, for which only granted and finish apply
//	finish     "ran" or "skipped", once run_once has returned. With the name "failure", the work fails, and this is "failed"
//	reserve    "held TOKEN"
//	release    "released"
//	get        "free" or "held TOKEN HOLDER METADATA"
//	next       "values FIRST LAST"
//	ensure     "ensured"
//	segment    "segment RESULT"
//	revoke     "revoked" (kits only)
//	take_over  "held TOKEN slot N" or "held TOKEN slot none" (kits only)
//	problem    the fields of the latest error, as a JSON object
type instruction struct {
	Op       string          `json:"op"`
	ID       string          `json:"id"` // of a hold
	Name     string          `json:"name"`
	Holder   string          `json:"holder"`  // default: the ID
	TTLMS    int64           `json:"ttl_ms"`  // default: an hour
	WaitMS   int64           `json:"wait_ms"` // -1 is unlimited
	Metadata json.RawMessage `json:"metadata"`
	Run      string          `json:"run"`
	Count    int             `json:"count"`
	Above    int64           `json:"above"`

	Limit     int   `json:"limit"` // 0 is none
	MinHoldMS int64 `json:"min_hold_ms"`
	MaxHoldMS int64 `json:"max_hold_ms"`
	Token     int64 `json:"token"` // of the reservation to replace or release; 0 is none
}

// driver is a client under test. Its program's arguments are a mode and, optionally, the client's timeout in
// milliseconds, which defaults to a minute.
type driver struct {
	t       *testing.T
	cluster *cluster // nil for a kit
	perform func(instruction) string
}

// eachDriver calls test with each client and each testing kit. The real clients share one node.
func eachDriver(t *testing.T, test func(driver)) {
	c := startCluster(t, 1)
	each := func(name string, start func(t *testing.T) func(instruction) string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := driver{t: t, perform: start(t)}
			if !strings.Contains(name, "testing") {
				d.cluster = c
			}
			test(d)
		})
	}
	if javaCommand != nil {
		for _, mode := range []string{"real", "testing"} {
			each("java-"+mode, func(t *testing.T) func(instruction) string {
				return startDriver(t, c, javaCommand(t, "Driver", mode)...)
			})
		}
	}
	each("go", func(t *testing.T) func(instruction) string { return newGoDriver(t, c.admin).perform })
	each("go-testing", func(t *testing.T) func(instruction) string { return newGoDriver(t, clienttest.New(t)).perform })
	for _, mode := range []string{"blocking", "asyncio", "testing", "testing-asyncio"} {
		each("python-"+mode, func(t *testing.T) func(instruction) string {
			testkit.Requires(t, python)
			return startDriver(t, c, python, testkit.Path("clients/python/tests/driver.py"), mode)
		})
	}
	for _, mode := range []string{"real", "testing"} {
		each("typescript-"+mode, func(t *testing.T) func(instruction) string {
			return startDriver(t, c, "node", nodeScript(t, "driver.js"), mode)
		})
	}
}

func startDriver(t *testing.T, c *cluster, args ...string) func(instruction) string {
	return startDriverWith(t, c.via(0), args...)
}

func startDriverWith(t *testing.T, setting string, args ...string) func(instruction) string {
	w := startWorker(t, "the driver", []string{setting}, args...)
	return func(i instruction) string {
		if err := json.NewEncoder(w.stdin).Encode(i); err != nil {
			return err.Error()
		}
		w.lines.Scan()
		return w.lines.Text()
	}
}

// expect performs an instruction whose result must start with prefix, and returns the rest.
func (d driver) expect(i instruction, prefix string) string {
	d.t.Helper()
	i.Holder, i.TTLMS = cmp.Or(i.Holder, i.ID), cmp.Or(i.TTLMS, 3_600_000)
	line := d.perform(i)
	rest, ok := strings.CutPrefix(line, prefix)
	if !ok {
		d.t.Fatalf("%s %s%s printed %q, want %q", i.Op, i.ID, i.Name, line, prefix)
	}
	return strings.TrimSpace(rest)
}

// name returns a name that no other test uses.
func (d driver) name() string { return d.t.Name() }

// start starts a hold, by default of the test's name.
func (d driver) start(i instruction) {
	d.t.Helper()
	i.Op, i.Name = "hold", cmp.Or(i.Name, d.name())
	d.expect(i, "started")
}

func (d driver) await(op, id, prefix string) string {
	d.t.Helper()
	return d.expect(instruction{Op: op, ID: id}, prefix)
}

// granted waits for a hold to begin, and returns its token.
func (d driver) granted(id string) (token int64) {
	d.t.Helper()
	fmt.Sscan(d.await("granted", id, "held"), &token)
	return token
}

func (d driver) get(want string) {
	d.t.Helper()
	d.expect(instruction{Op: "get", Name: d.name()}, want)
}

// inSlot waits for a hold to begin, which must be on the given slot of the test's pool.
func (d driver) inSlot(id string, slot int) {
	d.t.Helper()
	if got, want := d.await("slot", id, "slot"), fmt.Sprint(slot, " ", lease.SlotName(d.name(), slot)); got != want {
		d.t.Fatalf("%s has slot %s, want %s", id, got, want)
	}
}

func (d driver) revoke(resource string) {
	d.t.Helper()
	if d.cluster == nil {
		d.expect(instruction{Op: "revoke", Name: resource}, "revoked")
		return
	}
	_, err := d.cluster.admin.Revoke(d.t.Context(), lease.RevokeRequest{Resource: resource})
	must(d.t, err)
}

// takeOver replaces the current lease with one of the holder "rival", and returns its token.
func (d driver) takeOver() (token int64) {
	d.t.Helper()
	if d.cluster == nil {
		fmt.Sscan(d.expect(instruction{Op: "take_over", Name: d.name()}, "held"), &token)
		return token
	}
	d.revoke(d.name())
	request := lease.AcquireRequest{Resource: d.name(), Holder: "rival", TTL: time.Hour}
	grant, err := d.cluster.admin.Acquire(d.t.Context(), request)
	must(d.t, err)
	return int64(grant.Token)
}
