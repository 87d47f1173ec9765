// Package turns tests that a SQL helper loses no update. Holders take turns reading and incrementing a counter, while
// each one's stalled predecessor wakes at a bad moment. The counter must equal the acknowledged increments.
package turns

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
)

// Table holds the counters. Guard it with the resource expression [Resource]. An increment appends the new total as a
// row, so that no conflict on a row can hide a stale read.
const (
	Table    = "CREATE TABLE totals (counter VARCHAR(100) NOT NULL, total BIGINT NOT NULL)"
	Resource = "'turns/' || counter"
)

// Session runs SQL, inside or outside a transaction.
type Session interface {
	Exec(query string) error
	Int(query string) (int64, error)
}

// Helper is the code under test, at one isolation level.
type Helper struct {
	// InTx runs a fenced block. If it can, it calls [Began] between the start of the transaction and its claims.
	InTx  func(ctx context.Context, block func(Session) error) error
	Guard fence.Sealer
	// Outside reads without a transaction.
	Outside Session
	// Waiting reports whether a transaction is waiting for a lock. It is nil if a blocked claim fails at once.
	Waiting func() bool
}

type beganKey struct{}

// Began wakes the predecessor, if ctx belongs to a turn in which the predecessor wakes just before the successor's
// claim.
func Began(ctx context.Context) {
	if wake, ok := ctx.Value(beganKey{}).(func()); ok {
		wake()
	}
}

// Check fails the test if an update is lost.
func Check(t *testing.T, h Helper) {
	t.Helper()
	if lost := Lost(t, h); len(lost) > 0 {
		t.Errorf("updates were lost when the predecessor woke %q", lost)
	}
}

// Lost plays each moment twice, in a seeded order, and returns the moments after which the counter was wrong.
func Lost(t *testing.T, h Helper) (lost []string) {
	t.Helper()
	g := &game{Helper: h, t: t, counter: t.Name(), random: rand.New(rand.NewPCG(1, 2))}
	g.holder = g.nextHolder()
	g.must(g.increment(g.holder, nil))
	for _, i := range g.random.Perm(2 * len(moments)) {
		moment := moments[i%len(moments)]
		old := g.holder
		g.holder = g.nextHolder()
		moment.play(g, old, g.holder)
		total, err := g.read(g.Outside)
		g.must(err)
		if total != g.acknowledged && !slices.Contains(lost, moment.name) {
			lost = append(lost, moment.name)
		}
		g.acknowledged = total
	}
	slices.Sort(lost)
	return lost
}

// The moments at which the predecessor wakes.
const (
	BeforeClaim = "between the successor's begin and its claim"
	DuringClaim = "while the successor's claim waited"
	InsideBlock = "between a block's read and its write"
	AfterRead   = "after a read outside a block"
)

var moments = []struct {
	name string
	play func(g *game, old, next context.Context)
}{
	{BeforeClaim, func(g *game, old, next context.Context) {
		wake := sync.OnceFunc(func() { g.late(g.increment(old, nil)) })
		g.must(g.increment(context.WithValue(next, beganKey{}, wake), nil))
	}},
	{DuringClaim, func(g *game, old, next context.Context) {
		var done <-chan error
		g.must(g.increment(old, sync.OnceFunc(func() { done = g.blocked(next) })))
		err := <-done
		if g.Waiting == nil && errors.Is(err, fence.ErrBusy) {
			err = g.increment(next, nil)
		}
		g.must(err)
	}},
	{InsideBlock, func(g *game, old, next context.Context) {
		var done <-chan error
		g.must(g.increment(next, sync.OnceFunc(func() { done = g.blocked(old) })))
		g.late(<-done)
	}},
	{AfterRead, func(g *game, old, next context.Context) {
		// A block that rolls back seals nothing.
		abort := errors.New("abort")
		if err := g.InTx(next, func(Session) error { return abort }); !errors.Is(err, abort) {
			g.t.Fatal(err)
		}
		g.must(g.Guard.Seal(next))
		total, err := g.read(g.Outside)
		g.must(err)
		g.late(g.increment(old, nil))
		g.must(g.add(next, func(Session) (int64, error) { return total, nil }))
	}},
}

type game struct {
	Helper
	t       *testing.T
	counter string
	holder  context.Context
	token   int64

	mu           sync.Mutex
	random       *rand.Rand
	acknowledged int64
}

// nextHolder returns the context of a new holder, with a higher token. The holder also has a resource of its own, which
// it claims first. That first claim must not fix the snapshot of the counter.
func (g *game) nextHolder() context.Context {
	g.token++
	return fence.WithToken(g.t.Context(),
		fence.Token{Resource: fmt.Sprint("first/", g.counter, "/", g.token), Number: g.token},
		fence.Token{Resource: "turns/" + g.counter, Number: g.token})
}

func (g *game) read(s Session) (int64, error) {
	return s.Int("SELECT COALESCE(MAX(total), 0) FROM totals WHERE counter = '" + g.counter + "'")
}

// increment reads and writes in one block. stall, if not nil, runs in between.
func (g *game) increment(ctx context.Context, stall func()) error {
	return g.add(ctx, func(s Session) (int64, error) {
		total, err := g.read(s)
		if err == nil && stall != nil {
			stall()
		}
		return total, err
	})
}

func (g *game) add(ctx context.Context, read func(Session) (int64, error)) error {
	g.mu.Lock()
	delta := 1 + g.random.Int64N(9)
	g.mu.Unlock()
	err := g.InTx(ctx, func(s Session) error {
		total, err := read(s)
		if err != nil {
			return err
		}
		return s.Exec(fmt.Sprintf("INSERT INTO totals VALUES ('%s', %d)", g.counter, total+delta))
	})
	if err == nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.acknowledged += delta
	}
	return err
}

// blocked starts an increment, and returns once the increment is waiting for a lock or has ended.
func (g *game) blocked(ctx context.Context) <-chan error {
	done := make(chan error, 1)
	if g.Waiting == nil {
		done <- g.increment(ctx, nil)
		return done
	}
	go func() { done <- g.increment(ctx, nil) }()
	for len(done) == 0 && !g.Waiting() {
		time.Sleep(time.Millisecond)
	}
	return done
}

func (g *game) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// late checks the result of a predecessor's write, which the guard may accept or reject.
func (g *game) late(err error) {
	g.t.Helper()
	if !errors.Is(err, fence.ErrFenced) && (g.Waiting != nil || !errors.Is(err, fence.ErrBusy)) {
		g.must(err)
	}
}

// SQL adapts a *sql.DB or a *sql.Tx to [Session].
type SQL struct {
	On interface {
		Exec(query string, args ...any) (sql.Result, error)
		QueryRow(query string, args ...any) *sql.Row
	}
}

// Exec implements [Session].
func (s SQL) Exec(query string) error {
	_, err := s.On.Exec(query)
	return err
}

// Int implements [Session].
func (s SQL) Int(query string) (n int64, err error) {
	err = s.On.QueryRow(query).Scan(&n)
	return n, err
}

// Unsealed returns a copy of h that never seals, like a holder that omits the seal.
func Unsealed(h Helper) Helper {
	h.Guard = fence.SealFunc(func(context.Context) error { return nil })
	return h
}

// CheckLoses is the test's control: it fails unless h loses updates at exactly the given moments, in sorted order.
func CheckLoses(t *testing.T, h Helper, want ...string) {
	t.Helper()
	if lost := Lost(t, h); !slices.Equal(lost, want) {
		t.Errorf("updates were lost when the predecessor woke %q, want %q", lost, want)
	}
}
