package chaos

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/history"
	"github.com/highwater/highwater/internal/keyfile"
)

// Load is a set of clients that run workloads against a cluster.
type Load struct {
	Clients int
	// Endpoints is called for every request, because nodes can change their addresses.
	Endpoints func() []string
	// Shared is the number of resources in each workload that all clients compete for.
	Shared int
	// TTL is the leases' time to live.
	TTL time.Duration
	// Timeout is how long a client waits for a response, in addition to the request's own wait. Zero means
	// AttemptTimeout. A short timeout keeps clients busy while a node is paused.
	Timeout time.Duration
	// Prefix starts every name, so that loads on one cluster do not interfere.
	Prefix string
	Seed   uint64
	// Workloads selects from [Workloads]. The default is all.
	Workloads []string
	// Registers are the databases of the register workload, which is skipped if there are none.
	Registers []*Register
	// Pause is a client's average delay between two runs of a workload.
	Pause time.Duration
	// APIKey is the clients' API key. If it is empty, they read the key from the file in HIGHWATER_API_KEY_FILE.
	APIKey string
	// TLS configures the clients' TLS connections.
	TLS *tls.Config

	steady  int  // the number of additional clients that hold a lease throughout
	proxied bool // there may be a proxy in front of the nodes; see Caller.proxied
}

func (l Load) wants(w workload) bool {
	return len(l.Workloads) == 0 || slices.Contains(l.Workloads, w.name)
}

// selected returns the workloads that the load runs.
func (l Load) selected() (some []workload) {
	for _, w := range workloads {
		if l.wants(w) && (w.name != "register" || len(l.Registers) > 0) {
			some = append(some, w)
		}
	}
	return some
}

// least returns the minimum number of successes of each operation that the load must produce in a run of the given
// length.
func (l Load) least(in time.Duration) Least {
	least := Least{}
	for _, w := range l.selected() {
		for _, op := range w.ops {
			least[op] = max(1, int(in/(5*time.Second)))
			if op == OpHold {
				// Require fewer holds than other operations, because each hold keeps its lease for seconds.
				least[op] = 1 + int(in/time.Minute)
			}
		}
	}
	return least
}

// apiKey returns the source of the key that package client would use.
func (l Load) apiKey() func() string {
	if path := keyfile.FromEnvironment(); l.APIKey == "" && path != "" {
		// An error is ignored: the clients then send no API key, and nodes that require one refuse every request.
		if file, err := keyfile.Open(keyfile.Variable, path); err == nil {
			return file.Key
		}
	}
	return func() string { return l.APIKey }
}

// failureDelay keeps a client from spinning on endpoints that refuse connections.
const failureDelay = 20 * time.Millisecond

// Run applies the load until ctx ends, and then waits for the outcome of the requests in flight.
func (l Load) Run(ctx context.Context, history *History) {
	defer recordStalls(history, cpuStall, stallProbeInterval, cpuOverloaded)()
	var all sync.WaitGroup
	defer all.Wait()
	apiKey := l.apiKey()
	var started uint64
	start := func(name string, n int, run func(*worker, context.Context)) {
		for i := range n {
			w := &worker{
				load:     l,
				caller:   NewCaller(fmt.Sprintf("%s%s%d", l.Prefix, name, i), history),
				number:   i,
				endpoint: i,
				random:   rand.New(rand.NewPCG(l.Seed, started)),
			}
			started++
			w.caller.Timeout, w.caller.proxied = l.Timeout, l.proxied
			w.caller.setCredentials(apiKey, l.TLS)
			all.Go(func() {
				defer w.caller.Close()
				run(w, ctx)
			})
		}
	}
	turns := slices.DeleteFunc(l.selected(), func(w workload) bool { return w.dedicated > 0 })
	if len(turns) == 0 {
		// The l.Clients clients that run workloads at random would have nothing to do, because every selected workload
		// has dedicated clients. Let them run the first workload, "leases": without that traffic there may be no events
		// to watch, and no requests that reveal an outage.
		turns = workloads[:1]
	}
	start("c", l.Clients, func(w *worker, ctx context.Context) {
		for ctx.Err() == nil {
			turns[w.random.IntN(len(turns))].run(w, ctx)
			if l.Pause > 0 {
				pause(ctx, rand.N(2*l.Pause))
			}
		}
	})
	for _, w := range l.selected() {
		start(w.name, w.dedicated, w.run)
	}
	start("steady", l.steady, (*worker).holdSteadily)
}

// pause waits for d, or until ctx is done.
func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// worker is one client of a load.
type worker struct {
	load     Load
	caller   *Caller
	number   int
	endpoint int // the index of the endpoint in use, modulo the number of endpoints
	random   *rand.Rand
	level    int // the highest feature level that the cluster has reported
}

// own returns a name that only this client uses.
func (w *worker) own(kind string) string {
	return fmt.Sprintf("%s%s/own/%d", w.load.Prefix, kind, w.number)
}

// shared returns one of the names that all clients compete for.
func (w *worker) shared(kind string) string {
	return sharedName(w.load.Prefix, kind, w.random.IntN(max(1, w.load.Shared)))
}

func sharedName(prefix, kind string, i int) string { return fmt.Sprintf("%s%s/%d", prefix, kind, i) }

// sequenceKind is the segment after the prefix in the names of all sequences that the workloads use. With it, a run can
// derive the names to delete afterwards.
const sequenceKind = "numbers"

func (w *worker) chance(oneIn int) bool { return w.random.IntN(oneIn) == 0 }

func (w *worker) currentEndpoint() string {
	all := w.load.Endpoints()
	return all[w.endpoint%len(all)]
}

func (w *worker) ttl() int64 { return w.load.TTL.Milliseconds() }

// send starts a request unless ctx is done, and waits for its outcome in any case. The worker moves to the next
// endpoint after a failure, and occasionally without a failure.
func (w *worker) send(ctx context.Context, request func(ctx context.Context, endpoint string) Record) Record {
	if ctx.Err() != nil {
		return Record{Outcome: Refused}
	}
	r := request(context.WithoutCancel(ctx), w.currentEndpoint())
	failed := r.Status == 0 || r.Status >= 500
	if failed || w.chance(50) {
		w.endpoint++
	}
	if failed && !strings.HasPrefix(r.Detail, history.Malformed) {
		pause(ctx, failureDelay)
	}
	return r
}

// do sends the request that r describes.
func (w *worker) do(ctx context.Context, r Record) Record {
	return w.send(ctx, func(ctx context.Context, at string) Record { return w.caller.send(ctx, at, r) })
}

func (w *worker) acquire(ctx context.Context, r Record) Record {
	r.Op, r.Holder = OpAcquire, w.caller.unique()
	return w.do(ctx, r)
}

func (w *worker) release(ctx context.Context, grant Record) {
	w.do(ctx, Record{Op: OpRelease, Name: grant.Name, Token: grant.Token})
}

func (w *worker) resend(ctx context.Context, r Record) Record {
	return w.send(ctx, func(ctx context.Context, at string) Record { return w.caller.Again(ctx, at, r) })
}

// supports reports whether the cluster has reached a feature level, which never falls. The query is not recorded.
func (w *worker) supports(ctx context.Context, level int) bool {
	if w.level < level {
		query := Record{Endpoint: w.currentEndpoint()}
		var status struct {
			Level int `json:"feature_level"`
		}
		if json.Unmarshal(w.caller.exchange(ctx, &query, http.MethodGet, "/v1/cluster", nil).body, &status) != nil {
			w.endpoint++
		}
		w.level = max(w.level, status.Level)
	}
	return w.level >= level
}
