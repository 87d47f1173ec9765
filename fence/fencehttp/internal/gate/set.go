package gate

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp/internal/store"
	"github.com/highwater/highwater/internal/overload"
)

const (
	// idleTime is how long a resource stays listed on disk as having requests in flight after its last request. A
	// series of writes with one token therefore needs one fsync, and not one for each write.
	idleTime = time.Second
	// evictBatch is the most idle resources whose in-flight records are cleared in one commit.
	evictBatch = 1000
)

// Set holds a gate for each resource in use. A gate has the resource's mark and its requests in flight. A Set is safe
// for concurrent use.
type Set struct {
	store                    *store.Store
	limits                   *overload.Limiter
	drainTimeout, quarantine time.Duration
	// delayEnd is the time until which new tokens wait, because requests that a previous proxy process has forwarded
	// may still be running.
	delayEnd time.Time
	delayAll bool // tokens that equal their mark wait until delayEnd too

	mu    sync.Mutex
	gates map[string]*gate

	stop context.CancelFunc
	// evictor waits for the goroutine that drops idle resources from memory. No other goroutine may hold the locks of
	// several resources at once.
	evictor  sync.WaitGroup
	closeErr error
}

// NewSet returns a Set that keeps the resources' marks in st. A request that was in flight when st was last used has an
// unknown outcome, so larger tokens for its resource wait for the duration quarantine. drainTimeout limits how long a
// request waits for older requests. Timeouts and quarantines are reported to limits.
func NewSet(st *store.Store, drainTimeout, quarantine time.Duration, limits *overload.Limiter) (*Set, error) {
	s := &Set{store: st, limits: limits, drainTimeout: drainTimeout, quarantine: quarantine, gates: map[string]*gate{}}
	limits.Declare(limitDrain, limitAbort, limitQuarantine)
	end := time.Now().Add(quarantine)
	if err := st.EachInFlight(func(resource string, token int64) {
		g := newGate(resource)
		g.recorded, g.quarantined, g.quarantineEnd = token, token, end
		s.gates[resource] = g
		limits.Reached(limitQuarantine, "a request was in flight when the proxy stopped", "resource", resource)
	}); err != nil {
		return nil, err
	}
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	s.evictor.Go(func() {
		for tick := time.Tick(idleTime); ; {
			select {
			case <-ctx.Done():
				s.closeErr = s.evict(0)
				return
			case <-tick:
				// Ignore a failure, because the next tick tries again. Until then, idle resources stay listed on disk
				// as in flight, which is safe.
				_ = s.evict(idleTime)
			}
		}
	})
	return s, nil
}

// DelayNewTokens makes every token above its resource's stored mark wait until end. Call it before any request.
func (s *Set) DelayNewTokens(end time.Time) { s.delayEnd = end }

// DelayAllTokens makes every token that equals or exceeds its resource's stored mark wait until end. Call it before any
// request.
func (s *Set) DelayAllTokens(end time.Time) { s.delayEnd, s.delayAll = end, true }

// Close records on disk which requests have finished. After a restart, the resources of the unfinished requests are
// quarantined.
func (s *Set) Close() error {
	s.stop()
	s.evictor.Wait()
	return s.closeErr
}

// lock returns a resource's in-memory state, its gate, with the gate's mutex held. The gate is not dropped from memory
// before unlock is called, even while the caller waits.
func (s *Set) lock(resource string) (g *gate, unlock func()) {
	s.mu.Lock()
	if g = s.gates[resource]; g == nil {
		g = newGate(resource)
		s.gates[resource] = g
	}
	g.refs++
	s.mu.Unlock()
	g.mu.Lock()
	return g, func() {
		g.mu.Unlock()
		s.mu.Lock()
		g.refs--
		s.mu.Unlock()
	}
}

// each calls visit for each resource that is in memory, one at a time, while it holds that resource's lock.
func (s *Set) each(visit func(*gate)) {
	s.mu.Lock()
	resources := slices.Collect(maps.Keys(s.gates))
	s.mu.Unlock()
	for _, resource := range resources {
		g, unlock := s.lock(resource)
		visit(g)
		unlock()
	}
}

// load reads the mark of g's resource from disk, unless g already has it. The caller holds g.mu.
func (s *Set) load(g *gate) (err error) {
	if !g.loaded {
		g.mark, err = s.store.Mark(g.resource)
		g.loaded = err == nil
	}
	return err
}

// save stores mark for g's resource, if the mark has changed. Unless inFlight is 0, it also records that a request with
// that token is in flight. The caller holds g.mu.
func (s *Set) save(g *gate, mark fence.Mark, inFlight int64) error {
	var changed fence.Mark
	if mark != g.mark {
		changed = mark
	} else if inFlight == 0 {
		return nil
	}
	if err := s.store.Put(g.resource, changed, inFlight); err != nil {
		return err
	}
	g.mark = mark
	if inFlight != 0 {
		g.recorded = inFlight
	}
	return nil
}

// effective applies the minimum mark to a stored mark.
func (s *Set) effective(m fence.Mark) fence.Mark {
	if least := s.store.Least(); least > m.Number {
		return fence.Mark{Number: least}
	}
	return m
}

// evict cleans up after the resources that have been unused for the duration idle. If such a resource is still listed
// on disk as having requests in flight, evict removes it from that list. If it is not listed, as at the next call,
// evict drops its state from memory.
func (s *Set) evict(idle time.Duration) error {
	now := time.Now()
	isIdle := func(g *gate) bool {
		return len(g.inFlight) == 0 && !g.quarantineEnd.After(now) && now.Sub(g.lastFinish) >= idle
	}
	var candidates []string
	s.mu.Lock()
	for resource, g := range s.gates {
		switch {
		case g.refs > 0 || !isIdle(g):
			// The resource is in use, so keep it. Calling isIdle without g.mu is safe: isIdle runs only if g.refs is 0,
			// and then no other goroutine is using g.
		case g.recorded == 0:
			delete(s.gates, resource)
		default:
			candidates = append(candidates, resource)
		}
	}
	s.mu.Unlock()

	for batch := range slices.Chunk(candidates, evictBatch) {
		if err := s.clearRecords(batch, isIdle); err != nil {
			return err
		}
	}
	return nil
}

// clearRecords saves on disk, in one commit, that the resources in candidates have no requests in flight. It skips the
// resources that are no longer idle.
func (s *Set) clearRecords(candidates []string, isIdle func(*gate) bool) error {
	var resources []string
	var gates []*gate
	for _, resource := range candidates {
		g, unlock := s.lock(resource)
		defer unlock()
		if isIdle(g) {
			resources, gates = append(resources, resource), append(gates, g)
		}
	}
	if len(gates) == 0 {
		return nil
	}
	if err := s.store.ClearInFlight(resources); err != nil {
		return err
	}
	for _, g := range gates {
		g.recorded = 0
	}
	return nil
}
