package scenarios

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

func (d driver) ensure(name string, above int64, want string) string {
	d.t.Helper()
	return d.expect(instruction{Op: "ensure", Name: name, Above: above}, want)
}

func (d driver) wantNext(name string, want int64) {
	d.t.Helper()
	d.expect(instruction{Op: "next", Name: name, Count: 1}, fmt.Sprint("values ", want, " ", want))
}

func sequenceStartsAboveAValue(d driver) {
	for _, above := range []int64{0, 999, int64(lease.MaxToken) - 1} {
		name := fmt.Sprint(d.name(), "/é ?", above)
		d.ensure(name, above, "ensured")
		d.ensure(name, above, "ensured")
		d.wantNext(name, above+1)
	}
	for _, above := range []int64{-1, int64(lease.MaxToken)} {
		if message := d.ensure(d.name(), above, "error bad-request"); !strings.Contains(message, "above") {
			d.t.Errorf("ensure above %d failed with %q, want the field's name", above, message)
		}
	}
}

func liveSequenceIsLeftAlone(d driver) {
	d.ensure(d.name(), 10, "ensured")
	if message := d.ensure(d.name(), 11, "error sequence-exists"); !strings.Contains(message, "would next issue 11") {
		d.t.Errorf("ensure above the first value failed with %q, want that value", message)
	}
	d.wantNext(d.name(), 11)
	d.ensure(d.name(), 0, "ensured")
	d.ensure(d.name(), 11, "ensured")
	message := d.ensure(d.name(), 12, "error sequence-exists")
	if !strings.Contains(message, "would next issue 12") || !strings.Contains(message, "highwater sequence delete") {
		d.t.Errorf("ensure above 12 failed with %q, want the next value and the remedy", message)
	}
	d.wantNext(d.name(), 12)
}

// realDrivers starts a driver of each real client. Their names can be part of a sequence's name.
func realDrivers(t *testing.T, endpoint string) map[string]driver {
	testkit.Requires(t, python)
	commands := map[string][]string{
		"python":     {python, testkit.Path("clients/python/tests/driver.py"), "blocking"},
		"typescript": {"node", nodeScript(t, "driver.js"), "real"},
	}
	if javaCommand != nil {
		commands["java"] = javaCommand(t, "Driver", "real")
	}
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, RetryFor: patience})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	all := map[string]driver{"go": {t: t, perform: newGoDriver(t, c).perform}}
	for name, args := range commands {
		all[name] = driver{t: t, perform: startDriverWith(t, endpoints(endpoint), args...)}
	}
	return all
}

// startAt100 starts a sequence, and takes some of its values.
func (c *cluster) startAt100(name string, issued int) error {
	_, err := c.admin.StartSequence(c.t.Context(), lease.StartRequest{Name: name, Start: 100})
	if err == nil && issued > 0 {
		_, err = c.admin.Next(c.t.Context(), lease.NextRequest{Name: name, Count: issued, Key: lease.Key{Text: name}})
	}
	return err
}

// withoutDetails returns an endpoint whose bad-request problems have no text.
func (c *cluster) withoutDetails(t *testing.T) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Addr(0)})
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.StatusCode != http.StatusBadRequest {
			return nil
		}
		defer r.Body.Close()
		var problem map[string]json.RawMessage
		if err := json.NewDecoder(r.Body).Decode(&problem); err != nil {
			return err
		}
		delete(problem, "detail")
		body, err := json.Marshal(problem)
		r.Body = io.NopCloser(bytes.NewReader(body))
		r.Header.Del("Content-Length")
		return err
	}
	return serve(t, proxy)
}

func TestEnsureRestartsAFrozenOrDeletedSequenceAboveItsValues(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 1)
	drivers := realDrivers(t, c.withoutDetails(t))
	cases := map[string]struct {
		issued      int
		deleted     bool
		above, want int64
	}{
		"/frozen-behind":  {issued: 5, above: 200, want: 201},
		"/frozen-ahead":   {issued: 5, above: 102, want: 105},
		"/frozen-unused":  {want: 100},
		"/deleted-behind": {issued: 5, deleted: true, above: 200, want: 201},
		"/deleted-ahead":  {issued: 5, deleted: true, want: 105},
	}
	for language := range drivers {
		for name, test := range cases {
			must(t, c.startAt100(language+name, test.issued))
			if test.deleted {
				must(t, c.admin.DeleteSequence(t.Context(), lease.DeleteSequenceRequest{Name: language + name}))
			}
		}
	}
	var backup bytes.Buffer
	must(t, c.admin.Backup(t.Context(), &backup, false))
	_, err := c.admin.Restore(t.Context(), &backup, lease.RestoreRequest{})
	must(t, err)
	for language, d := range drivers {
		for name, test := range cases {
			d.expect(instruction{Op: "next", Name: language + name, Count: 1}, "error sequence-frozen")
			d.ensure(language+name, test.above, "ensured")
			d.wantNext(language+name, test.want)
		}
	}
}

// A rival starts the sequence, and takes the value 100, between the client's read and its start. The node is of the
// oldest release that is supported.
func TestEnsureChecksASequenceThatARivalHasJustStarted(t *testing.T) {
	takesSeconds(t)
	c := launch(t, testbin.Oldest(t), 1)
	c.AwaitReady(0)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Addr(0)})
	var oneAtATime sync.Mutex // a hedge must not overtake the rival
	gateway := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		oneAtATime.Lock()
		defer oneAtATime.Unlock()
		if r.Method == http.MethodPut {
			c.startAt100(strings.TrimPrefix(r.URL.Path, "/v1/sequences/"), 1) // fails for a hedge
		}
		proxy.ServeHTTP(w, r)
	}))
	for language, d := range realDrivers(t, gateway) {
		d.ensure(language+"/ahead", 7, "ensured")
		d.wantNext(language+"/ahead", 101)
		d.ensure(language+"/behind", 101, "error sequence-exists")
	}
}

func TestTwentyCallersEnsureOneSequence(t *testing.T) {
	t.Parallel()
	c := clienttest.New(t)
	var callers sync.WaitGroup
	for i := range 20 {
		callers.Go(func() {
			ensured := c.EnsureSequence(t.Context(), "ids", 40)
			got, err := c.Next(t.Context(), lease.NextRequest{Name: "ids", Key: lease.Key{Text: fmt.Sprint(i)}})
			if ensured != nil || err != nil || got.First <= 40 || got.First > 60 {
				t.Errorf("EnsureSequence returned %v, and Next %d, %v; want 41 to 60", ensured, got.First, err)
			}
		})
	}
	callers.Wait()
}

// A follower's read is answered by the leader, whose response has no place for the first value.
func TestEveryNodeReportsTheFirstValueUntilItIsIssued(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 3)
	c.AwaitLeader()
	wantFirst := func(want lease.Token) {
		t.Helper()
		for i := range 3 {
			node, err := client.New(client.Config{Endpoints: []string{"http://" + c.Addr(i)}, RetryFor: patience})
			must(t, err)
			defer node.Close()
			if got, err := node.Sequence(t.Context(), "orders"); err != nil || got.First != want {
				t.Errorf("node %d returned %+v, %v; want the first value %d", i, got, err, want)
			}
		}
	}
	must(t, c.admin.EnsureSequence(t.Context(), "orders", 0))
	wantFirst(1)
	must(t, c.admin.DeleteSequence(t.Context(), lease.DeleteSequenceRequest{Name: "orders"}))
	must(t, c.admin.EnsureSequence(t.Context(), "orders", 500))
	wantFirst(501)
	_, err := c.admin.Next(t.Context(), lease.NextRequest{Name: "orders"})
	must(t, err)
	wantFirst(0)
}
