package oidc

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/hint"
)

// timing bounds the rate of an issuer's fetches.
type timing struct {
	refresh            time.Duration // the interval after a successful fetch
	minRetry, maxRetry time.Duration // the delay after a failure doubles from minRetry to maxRetry
	// minInterval is the least time between fetches that tokens with an unknown key ID cause. It applies separately to
	// key IDs that are seen for the first time, and to repeated IDs.
	minInterval time.Duration
	// maxWait is how long requests wait for a fetch, counted from the start of the fetch.
	maxWait time.Duration
}

var defaultTiming = timing{
	refresh: 5 * time.Minute, minRetry: time.Second, maxRetry: time.Minute,
	minInterval: 5 * time.Second, maxWait: 2 * time.Second,
}

// maxMissingKeys is how many unknown or withdrawn key IDs an issuer remembers in issuer.missingKeys.
const maxMissingKeys = 32

// issuer keeps the signing keys of one issuer up to date. Only its goroutine fetches them.
type issuer struct {
	url    string
	timing timing
	keys   atomic.Pointer[keySet] // never nil, and replaced only when the keys change
	stop   context.CancelFunc
	wake   chan struct{} // signals that the field due has changed

	mu          sync.Mutex
	due         time.Time     // when the next fetch starts, or the current one started
	done        chan struct{} // closed when the running fetch ends or, if none runs, the next one
	failing     bool
	failures    int
	lastSuccess time.Time
	keysAsOf    time.Time // the start of the last successful fetch

	// The following fields limit how often a JSON Web Token with an unknown key ID can cause a fetch of the keys. New
	// IDs and repeated IDs have separate rate limits. Otherwise, one client that keeps sending a wrong token would use
	// up the limit, and valid tokens would be rejected after the issuer has changed its key.
	missingKeys    []missingKey // the latest key IDs that caused a fetch, or that the issuer stopped publishing
	demanded       time.Time    // the start of the last fetch for a key ID in missingKeys
	demandedForNew time.Time    // the start of the last fetch for a new key ID
}

// missingKey is the ID of a signing key that the node lacks. since is when a token with that ID first caused a fetch.
type missingKey struct {
	id    string
	since time.Time
}

// These errors say why the node cannot tell whether the issuer has a signing key. Their texts are fragments, for a
// message such as "this node ... cannot fetch the keys of ISSUER".
var (
	errCannotFetch = errors.New("cannot fetch")
	errNotFetched  = errors.New("has yet to fetch")
)

func (v *Verifier) startIssuer(url string) *issuer {
	ctx, stop := context.WithCancel(context.Background())
	i := &issuer{
		url: url, timing: v.timing, stop: stop, due: time.Now(),
		wake: make(chan struct{}, 1), done: make(chan struct{}),
	}
	i.keys.Store(v.store.load(url))
	v.refreshers.Go(func() { v.keepFresh(ctx, i) })
	return i
}

// keepFresh fetches the issuer's keys whenever that is due, until ctx ends. A failure leaves the keys as they are.
func (v *Verifier) keepFresh(ctx context.Context, i *issuer) {
	logger := v.config.Logger.With("issuer", i.url)
	var backoff time.Duration // the delay before the next retry; zero after a successful fetch
	var logged time.Time
	for i.awaitDue(ctx) {
		keys, err := v.config.Fetcher.fetch(ctx, i.url)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			if backoff == 0 || time.Since(logged) >= time.Minute {
				logged = time.Now()
				details := []any{"error", err, "known_keys", len(i.keys.Load().keys)}
				if h := hint.Of(err); h != "" {
					details = append(details, "hint", h)
				}
				logger.Warn("cannot fetch an issuer's signing keys; keeping those that are known", details...)
			}
			backoff = min(max(2*backoff, i.timing.minRetry), i.timing.maxRetry)
			i.finish(false, backoff)
			continue
		}
		changed := !bytes.Equal(keys.encoded, i.keys.Load().encoded)
		// Save the keys before using them, so that a JSON Web Token that was accepted is also accepted after a crash.
		v.store.save(i.url, keys)
		if changed {
			i.replaceKeys(keys)
		}
		if changed || backoff > 0 {
			logger.Info("fetched an issuer's signing keys", "keys", len(keys.keys))
		}
		backoff = 0
		i.finish(true, i.timing.refresh)
	}
}

// replaceKeys installs a new set of keys. It remembers the keys that the issuer has withdrawn, so that rejecting their
// tokens needs no other fetch.
func (i *issuer) replaceKeys(keys *keySet) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, old := range i.keys.Swap(keys).keys {
		if old.KeyID != "" && !keys.has(old.KeyID) {
			i.remember(missingKey{id: old.KeyID})
		}
	}
}

// remember adds a key ID to missingKeys, and drops the oldest ID if missingKeys is full. The caller holds i.mu.
func (i *issuer) remember(key missingKey) {
	i.missingKeys = append(i.missingKeys[max(0, len(i.missingKeys)+1-maxMissingKeys):], key)
}

// awaitDue waits until the next fetch is due. It returns false if ctx ends first.
func (i *issuer) awaitDue(ctx context.Context) bool {
	for {
		i.mu.Lock()
		wait := time.Until(i.due)
		i.mu.Unlock()
		select {
		case <-ctx.Done():
			return false
		case <-i.wake:
		case <-time.After(wait):
			return true
		}
	}
}

// finish records the result of a fetch of the issuer's keys, and schedules the next fetch after the delay next. Jitter
// keeps the nodes from fetching at the same time.
func (i *issuer) finish(ok bool, next time.Duration) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.failing = !ok
	if ok {
		i.lastSuccess, i.keysAsOf = time.Now(), i.due
	} else {
		i.failures++
	}
	close(i.done)
	i.due, i.done = time.Now().Add(next-rand.N(next/10)), make(chan struct{})
}

// advance schedules the next fetch of the issuer's keys as early as the rate limit allows, because a token has the
// unknown key ID id. isNew selects the limit for IDs that are seen for the first time. The caller holds i.mu.
func (i *issuer) advance(id string, isNew bool, now time.Time) {
	last := &i.demanded
	if isNew {
		last = &i.demandedForNew
	}
	allowed := last.Add(i.timing.minInterval)
	if allowed.Before(now) {
		allowed = now
	}
	if !last.Before(now) || !allowed.Before(i.due) {
		return
	}
	i.due, *last = allowed, allowed
	if isNew {
		i.remember(missingKey{id, now})
	}
	select {
	case i.wake <- struct{}{}:
	default:
	}
}

// refreshNow requests a fetch of the issuer's keys, because a token has the unknown key ID id. It waits for the fetch
// unless the rate limit delays it. It returns nil only if the keys are recent enough to decide about id: the latest
// fetch has succeeded, and began after id was first seen.
func (i *issuer) refreshNow(ctx context.Context, id string) error {
	i.mu.Lock()
	now := time.Now()
	since, at := now, slices.IndexFunc(i.missingKeys, func(k missingKey) bool { return k.id == id })
	if at >= 0 {
		since = i.missingKeys[at].since
	}
	i.advance(id, at < 0, now)
	due, done := i.due, i.done
	i.mu.Unlock()
	if !due.After(now) {
		select {
		case <-done:
		case <-time.After(time.Until(due.Add(i.timing.maxWait))):
			return errCannotFetch
		case <-ctx.Done():
			return errNotFetched
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case i.failing:
		return errCannotFetch
	case i.keysAsOf.Before(since):
		return errNotFetched
	}
	return nil
}
