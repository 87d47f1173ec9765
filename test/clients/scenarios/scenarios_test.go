package scenarios

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// ttl leaves an overloaded machine 5 s for each renewal.
const ttl = 8 * time.Second

var renewing = job{TTLMS: ttl.Milliseconds()}

// takesSeconds marks a scenario that is not quick, usually because it waits for a lease to expire.
func takesSeconds(t *testing.T) {
	testkit.SkipIfShort(t, "takes seconds")
	t.Parallel()
}

// This scenario also shows that the clients work with the released server.
func TestJobAndWaitOutlastTheTTL(t *testing.T) {
	takesSeconds(t)
	c := launch(t, testbin.Oldest(t), 1)
	waiters := c.enqueue("queue", renewing, c.via(0))
	holders := startAll(t, renewing, c.via(0)).expect("held")
	c.outlast(ttl)
	c.finish(holders)
	c.handOver("queue", waiters)
}

func TestLeaseSurvivesAKilledLeader(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 3)
	const ttl = ttl + 4*time.Second // an election must fit too
	holders := startAll(t, job{TTLMS: ttl.Milliseconds()}, c.via(c.AwaitLeader())).expect("held")
	must(t, c.Kill(c.AwaitLeader()))
	c.outlast(ttl)
	c.finish(holders)
}

func TestLeaseAndWaitSurviveAFrozenEndpoint(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 3)
	follower := (c.AwaitLeader() + 1) % 3
	waiters := c.enqueue("queue", job{}, c.via(follower))
	holders := startAll(t, renewing, c.via(follower)).expect("held")
	must(t, c.Pause(follower))
	c.outlast(ttl)
	c.finish(holders)
	for _, w := range waiters {
		w.stdin.Close()
	}
	c.revoke("queue")
	waiters.expect("held").expect("done")
}

// lossyProxy forwards every request, and drops the connection instead of the first response for each method and path.
func lossyProxy(c *cluster) http.Handler {
	var seen sync.Map
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Addr(0)})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, again := seen.LoadOrStore(r.Method+r.URL.Path, true); !again {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})
}

// serve runs a handler that receives every request but a socket's handshake.
func serve(t *testing.T, handler http.Handler) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == wire.SocketPath {
			http.NotFound(w, r)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestLostResponseIsAppliedOnce(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	env := endpoints(serve(t, lossyProxy(c)))
	c.finish(startAll(t, job{}, env).expect("held"))
	for _, l := range languages(t) {
		_, err := c.admin.StartSequence(t.Context(), lease.StartRequest{Name: l.name, Start: 100})
		must(t, err)
		l.start(t, job{Sequence: l.name}, env).expect("value 100")
	}
}

func TestRejectionAfterALostResponseIsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for _, l := range languages(t) {
		var again atomic.Bool
		node := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if !again.Swap(true) {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusUnauthorized)
			io.WriteString(w, `{"type":"urn:highwater:problem:unauthenticated","status":401}`)
		}))
		l.start(t, job{}, endpoints(node)).expect("error outcome-unknown")
	}
}

func TestRequestThatWasNeverSentIsNotInDoubt(t *testing.T) {
	t.Parallel()
	// The kernel accepts connections, but no TLS handshake completes.
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer silent.Close()
	dir, highwater := t.TempDir(), testbin.Current(t)
	run(t, nil, highwater, "cert", "init", "--dir", dir)
	run(t, nil, highwater, "cert", "client", "--dir", dir, "--name", "app")
	env := endpoints("https://" + silent.Addr().String())
	j := job{TimeoutMS: 1000}
	withFiles := startAll(t, j, env, "HIGHWATER_TLS_CA="+dir+"/ca.crt",
		"HIGHWATER_TLS_CERT="+dir+"/app.crt", "HIGHWATER_TLS_KEY="+dir+"/app.key")
	startAll(t, j, env).expect("error no-leader")
	withFiles.expect("error no-leader")
}

func TestHolderPausedPastItsTTLKnowsOnWaking(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 1)
	holders := startAll(t, renewing, c.via(0)).expect("held")
	holders.pause()
	for _, w := range holders {
		c.take(w.name, time.Hour)
		w.stdin.Close() // the job ends before any request can tell it
	}
	holders.signal(syscall.SIGCONT)
	for _, w := range holders.expect("error lease-lost") {
		if _, err := c.admin.Get(t.Context(), w.name); err != nil {
			t.Errorf("%s ended its successor's lease: %v", w.name, err)
		}
	}
}

func TestRevocationStopsTheHolder(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	holders := startAll(t, renewing, c.via(0)).expect("held")
	for _, w := range holders {
		c.revoke(w.name)
	}
	for _, w := range holders {
		if message := w.expect("error lease-lost"); !strings.Contains(message, "revoked") {
			t.Errorf("%s does not report the revocation: %s", w.name, message)
		}
	}
}

func TestCancelledWaitLeavesTheQueue(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	waiters := c.enqueue("queue", job{}, c.via(0))
	waiters.signal(os.Interrupt)
	waiters.expect("cancelled")
	if n := c.waiters("queue"); n != 0 {
		t.Errorf("%d cancelled waiters are still queued", n)
	}
	startAll(t, job{Resources: []string{"queue"}, WaitMS: 100}, c.via(0)).expect("error lease-held")
}

func TestNoQuorumStopsHoldersAndGrantsNothing(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 3)
	holders := startAll(t, job{TTLMS: ttl.Milliseconds(), TimeoutMS: ttl.Milliseconds()}, c.via(0)).expect("held")
	must(t, c.Kill(1))
	must(t, c.Kill(2))
	late := job{Resources: []string{"free"}, TimeoutMS: 1000}
	startAll(t, late, c.via(0)).expect("error no-leader", "error outcome-unknown")
	holders.expect("error lease-lost")
}

func TestBadInputNamesTheField(t *testing.T) {
	t.Parallel()
	env := endpoints(serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("bad input was sent to %s", r.URL)
	})))
	for field, all := range map[string]workers{
		"resource":  startAll(t, job{Resources: []string{"a/../b"}}, env),
		"ttl":       startAll(t, job{TTLMS: 5}, env),
		"endpoints": startAll(t, job{}, strings.Replace(env, "http://", "", 1)),
	} {
		for _, w := range all {
			if message := w.expect("error bad-request"); !strings.Contains(message, field) {
				t.Errorf("%s does not name %s: %s", w.name, field, message)
			}
		}
	}
}

func TestUnusualNamesAndEndpointsWork(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	foreign := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
	gateway := serve(t, http.StripPrefix("/prefix", lossyProxy(c)))
	env := endpoints("\ufeff"+foreign, gateway+"/wrong", " "+gateway+"/prefix/\n", "")
	var holders workers
	for _, l := range languages(t) {
		l.name += `/%2e%2e/Zoë 🔒?a=b#c+d\e%`
		holders = append(holders, l.start(t, job{}, env))
	}
	c.finish(holders.expect("held"))
}

func TestMutualTLSAndAPIKeys(t *testing.T) {
	t.Parallel()
	dir, highwater := t.TempDir(), testbin.Current(t)
	file := func(name string) string { return filepath.Join(dir, name) }
	run(t, nil, highwater, "cert", "init", "--dir", dir)
	run(t, nil, highwater, "cert", "init", "--dir", file("other"))
	run(t, nil, highwater, "cert", "node", "--dir", dir, "--id", "n1", "--host", "127.0.0.1")
	run(t, nil, highwater, "cert", "client", "--dir", dir, "--name", "app")
	var key struct {
		Key  string
		Line json.RawMessage
	}
	created := run(t, nil, highwater, "key", "new", "--json", "--name", "app", "--right", "lease:*")
	must(t, json.Unmarshal([]byte(created), &key))
	must(t, os.WriteFile(file("keys"), key.Line, 0o600))
	c := launch(t, highwater, 1, "--auth-file", file("keys"),
		"--tls-cert", file("n1.crt"), "--tls-key", file("n1.key"), "--tls-client-ca", file("ca.crt"))
	env := []string{
		endpoints("https://" + c.Addr(0)), "HIGHWATER_API_KEY=" + key.Key + "\n", "HIGHWATER_TLS_CA=" + file("ca.crt"),
		"HIGHWATER_TLS_CERT=" + file("app.crt"), "HIGHWATER_TLS_KEY=" + file("app.key"),
	}
	for _, w := range startAll(t, job{}, env...).expect("held") {
		w.finish()
	}
	startAll(t, job{Sequence: "ids"}, env...).expect("error forbidden")
	startAll(t, job{}, append(env, "HIGHWATER_API_KEY=")...).expect("error unauthenticated")
	untrusting := append(env, "HIGHWATER_TLS_CA="+file("other/ca.crt"))
	startAll(t, job{TimeoutMS: 500}, untrusting...).expect("error no-leader", "error outcome-unknown")
}
