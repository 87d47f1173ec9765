package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// benchTTL is the TTL of a benchmark's leases. It outlasts any stall that a benchmark should measure. Leases that a run
// leaves behind expire after this time.
const benchTTL = 30 * time.Second

// These constants limit a benchmark run. Every operation's latency is stored, in 8 bytes.
const (
	maxBenchClients  = 10_000
	maxBenchDuration = 10 * time.Minute
)

type bench struct {
	endpointFlags
	printFlags
	Mode         string        `enum:"cycle,renew,next,handover" default:"cycle" help:"Workload: cycle (acquire and release), renew, next (one shared sequence) or handover (one contended lease)."`
	Clients      int           `default:"16" help:"Number of concurrent clients."`
	SharedClient bool          `help:"Run all clients as goroutines on one Go client, which batches their calls."`
	Duration     time.Duration `default:"10s" help:"How long to measure."`
	WarmUp       time.Duration `default:"1s" help:"How long to run before measuring."`
}

func (b *bench) Validate() error {
	if err := checkRange("--clients", b.Clients, 1, maxBenchClients); err != nil {
		return err
	}
	if b.Duration <= 0 || b.Duration > maxBenchDuration {
		return lease.BadRequest("--duration", "must be above 0s and at most %v, not %v", maxBenchDuration, b.Duration)
	}
	if b.WarmUp < 0 || b.WarmUp > maxBenchDuration {
		return lease.BadRequest("--warm-up", "must be 0s to %v, not %v", maxBenchDuration, b.WarmUp)
	}
	return nil
}

// measurement is the result of a run. Operations counts the successes that finished in the measured period. Errors
// counts, by code, the failures of operations that finished in the period or were still running at its end. Only a
// failure that remains after the client's retries is counted.
type measurement struct {
	Mode       string         `json:"mode"`
	Clients    int            `json:"clients"`
	Shared     bool           `json:"shared_client,omitzero"`
	Endpoints  []string       `json:"endpoints"`
	DurationMS int64          `json:"duration_ms"`
	Operations int            `json:"operations"`
	PerSecond  float64        `json:"per_second"`
	P50MS      float64        `json:"p50_ms"`
	P99MS      float64        `json:"p99_ms"`
	MaxMS      float64        `json:"max_ms"`
	Errors     map[string]int `json:"errors"`
}

func (b *bench) Run(ctx context.Context, out *streams) error {
	workers, err := b.workers()
	if err != nil {
		return err
	}
	out.note("%s, clients %d, over %s: %v to warm up, %v to measure",
		b.Mode, b.Clients, strings.Join(b.Endpoints, ", "), b.WarmUp, b.Duration)
	from := time.Now().Add(b.WarmUp)
	until := from.Add(b.Duration)
	var running sync.WaitGroup
	for _, w := range workers {
		running.Go(func() { w.run(ctx, from, until) })
	}
	running.Wait()

	// If interrupted, report what was measured so far.
	if now := time.Now(); now.Before(until) {
		until = now
	}
	result := b.sum(workers, max(until.Sub(from), 0))
	if err := out.print(result, result.print); err != nil {
		return err
	}
	if result.Operations > 0 {
		return nil
	}
	for _, w := range workers {
		if w.last != nil {
			return fmt.Errorf("nothing succeeded: %w", w.last)
		}
	}
	return errors.New("nothing succeeded")
}

// connect returns the shared client, or a client for each worker. Each client begins at the next endpoint in turn,
// which spreads the load.
func (b *bench) connect() ([]*client.Client, error) {
	config, err := b.config()
	if err != nil {
		return nil, err
	}
	clients := make([]*client.Client, 1)
	if !b.SharedClient {
		clients = make([]*client.Client, b.Clients)
	}
	for i := range clients {
		if clients[i], err = client.New(config); err != nil {
			return nil, err
		}
		config.Endpoints = slices.Concat(config.Endpoints[1:], config.Endpoints[:1])
	}
	return clients, nil
}

func (b *bench) workers() ([]*worker, error) {
	clients, err := b.connect()
	if err != nil {
		return nil, err
	}
	// Concurrent runs must not share names.
	prefix := fmt.Sprintf("bench/%08x", rand.Uint32())
	var release lastRelease
	workers := make([]*worker, b.Clients)
	for i := range workers {
		w := &worker{client: clients[i%len(clients)], prefix: prefix, number: i, errors: map[string]int{}}
		w.holder = fmt.Sprintf("bench-%d", i)
		w.nextName()
		w.operation, w.release = benchModes[b.Mode], &release
		workers[i] = w
	}
	return workers, nil
}

func (b *bench) sum(workers []*worker, measured time.Duration) measurement {
	m := measurement{
		Mode: b.Mode, Clients: b.Clients, Shared: b.SharedClient, Endpoints: b.Endpoints,
		DurationMS: measured.Milliseconds(), Errors: map[string]int{},
	}
	var latencies []time.Duration
	for _, w := range workers {
		latencies = append(latencies, w.latencies...)
		for code, n := range w.errors {
			m.Errors[code] += n
		}
	}
	m.Operations = len(latencies)
	if m.Operations == 0 {
		return m
	}
	slices.Sort(latencies)
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	m.PerSecond = float64(m.Operations) / measured.Seconds()
	m.P50MS = ms(percentile(latencies, 50))
	m.P99MS = ms(percentile(latencies, 99))
	m.MaxMS = ms(latencies[len(latencies)-1])
	return m
}

// percentile returns the p-th percentile of sorted values, by the nearest-rank method.
func percentile(sorted []time.Duration, p int) time.Duration {
	rank := (len(sorted)*p + 99) / 100
	return sorted[max(rank, 1)-1]
}

func (m measurement) print(w io.Writer) {
	fmt.Fprintf(w, "%s, clients %d: %.0f/s, p50 %.2f ms, p99 %.2f ms, max %.2f ms, %d operations in %v\n",
		m.Mode, m.Clients, m.PerSecond, m.P50MS, m.P99MS, m.MaxMS, m.Operations,
		time.Duration(m.DurationMS)*time.Millisecond)
	for _, code := range slices.Sorted(maps.Keys(m.Errors)) {
		fmt.Fprintf(w, "errors: %d × %s\n", m.Errors[code], code)
	}
}

// benchOperation runs once, and returns the start and end of the part that is measured.
type benchOperation func(*worker, context.Context) (began, ended time.Time, err error)

var benchModes = map[string]benchOperation{
	"cycle": (*worker).cycle, "renew": (*worker).renew, "next": (*worker).next, "handover": (*worker).handover,
}

// worker is one client of a run. It has one request in flight at a time.
type worker struct {
	client    *client.Client
	operation benchOperation
	prefix    string
	number    int
	holder    string
	name      string // the current resource
	names     int    // the number of resources used so far
	held      client.Grant
	release   *lastRelease // shared by all workers in handover mode

	latencies []time.Duration
	errors    map[string]int
	last      error // the last failure
}

func (w *worker) run(ctx context.Context, from, until time.Time) {
	for ctx.Err() == nil && time.Now().Before(until) {
		start, end, err := w.operation(w, ctx)
		switch {
		case end.Before(from) || ctx.Err() != nil:
			// The operation finished before the measured period, or was interrupted, so it is not counted.
		case err != nil:
			// Count a failure even if it came after the end of the measured period, because the client's retries have
			// delayed it.
			w.errors[errorName(err)]++
			w.last = err
		case !end.After(until):
			w.latencies = append(w.latencies, end.Sub(start))
		}
	}
	if w.held.Token != 0 {
		// A failure to release is ignored, because the lease expires anyway.
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		releaseGrant(cleanup, w.client, w.held)
	}
}

// nextName moves the worker to an unused resource. After an error, the previous resource may stay held until its lease
// expires.
func (w *worker) nextName() {
	w.name = fmt.Sprintf("%s/%d-%d", w.prefix, w.number, w.names)
	w.names++
}

func (w *worker) acquire(ctx context.Context) (client.Grant, error) {
	grant, err := w.client.Acquire(ctx, lease.AcquireRequest{Resource: w.name, Holder: w.holder, TTL: benchTTL})
	if err != nil {
		w.nextName()
	}
	return grant, err
}

func (w *worker) cycle(ctx context.Context) (began, ended time.Time, err error) {
	began = time.Now()
	grant, err := w.acquire(ctx)
	if err == nil {
		if err = releaseGrant(ctx, w.client, grant); err != nil {
			w.nextName()
		}
	}
	return began, time.Now(), err
}

func (w *worker) renew(ctx context.Context) (began, ended time.Time, err error) {
	if w.held.Token == 0 {
		began = time.Now()
		if w.held, err = w.acquire(ctx); err != nil {
			return began, time.Now(), err
		}
	}
	began = time.Now()
	_, err = w.client.Renew(ctx, lease.RenewRequest{Resource: w.held.Resource, Token: w.held.Token})
	if errors.Is(err, lease.ErrLeaseLost) {
		w.held = client.Grant{}
	}
	return began, time.Now(), err
}

func (w *worker) next(ctx context.Context) (began, ended time.Time, err error) {
	began = time.Now()
	_, err = w.client.Next(ctx, lease.NextRequest{Name: "bench", Count: 1})
	return began, time.Now(), err
}

// lastRelease records when the shared lease was last released, so that the next holder can measure the handover.
type lastRelease struct {
	mu sync.Mutex
	at time.Time // when the previous holder began its release
}

// handover waits for the lease that all workers share. It measures from the previous holder's release to the grant.
func (w *worker) handover(ctx context.Context) (began, ended time.Time, err error) {
	requested := time.Now()
	grant, err := w.client.Acquire(ctx, lease.AcquireRequest{
		Resource: w.prefix + "/shared", Holder: w.holder, TTL: benchTTL, Wait: time.Minute})
	ended = time.Now()
	if err != nil {
		return requested, ended, err
	}
	w.release.mu.Lock()
	if began = w.release.at; began.Before(requested) {
		began = requested // this worker asked for the lease after the release, so measure from its request
	}
	w.release.at = time.Now()
	w.release.mu.Unlock()
	return began, ended, releaseGrant(ctx, w.client, grant)
}

// errorName returns the label under which an error is counted.
func errorName(err error) string {
	if known, ok := errors.AsType[*lease.Error](err); ok {
		return string(known.Code)
	}
	return err.Error()
}
