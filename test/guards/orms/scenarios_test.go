package orms

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/highwater/highwater/fence"
)

var errAbort = errors.New("abort")

// block runs body in a fenced block. add adds 1 to the invoice through the ORM.
type block func(ctx context.Context, id int, body func(add func() error) error) error

type orm struct {
	pool  *sql.DB
	block block
	// discard makes writes that the ORM's own rollbacks, scopes and hooks must keep from the database.
	discard func(t *testing.T, ctx context.Context, id int)
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

// worker is an ORM with an invoice of its own. db is the pool of another worker.
type worker struct {
	orm
	id   int
	db   *sql.DB
	seal func(context.Context, *sql.DB) error
}

func (w worker) holding(t *testing.T, token int64) context.Context {
	return holding(t, fmt.Sprint("invoices/", w.id), token)
}

func (w worker) add(ctx context.Context) error {
	return w.block(ctx, w.id, func(add func() error) error { return add() })
}

func (w worker) number(t *testing.T, query string) (n int) {
	t.Helper()
	must(t, w.db.QueryRow(fmt.Sprintf(query, w.id)).Scan(&n))
	return n
}

// The scenarios run in order, on a pool of one connection. added is what each must add to the invoice.
var scenarios = []struct {
	name  string
	added int
	run   func(*testing.T, worker)
}{
	{"a late write is refused", 1, func(t *testing.T, w worker) {
		must(t, w.add(w.holding(t, 11)))
		late := w.holding(t, 10)
		if err := w.add(late); !errors.As(err, new(*fence.StaleTokenError)) {
			t.Errorf("got %v, want a StaleTokenError", err)
		}
		wantError(t, context.Cause(late), fence.ErrFenced)
		wantError(t, w.add(holding(t, fmt.Sprint("other/", w.id), 11)), fence.ErrNoToken)
	}},
	{"the successor's seal commits", 0, func(t *testing.T, w worker) {
		must(t, w.seal(w.holding(t, 20), w.pool))
		if mark := w.number(t, "SELECT token FROM fence.high_water WHERE resource = 'invoices/%d'"); mark != 20 {
			t.Errorf("another session sees the mark %d, want 20", mark)
		}
		wantError(t, w.add(w.holding(t, 11)), fence.ErrFenced)
	}},
	{"an evicted worker survives", 1, func(t *testing.T, w worker) {
		err := w.block(w.holding(t, 30), w.id, func(add func() error) error {
			must(t, add())
			must(t, w.seal(w.holding(t, 31), w.db))
			return add()
		})
		wantError(t, err, fence.ErrEvicted)
		wantError(t, err, fence.ErrFenced)
		must(t, w.add(w.holding(t, 32)))
	}},
	{"a rollback undoes everything", 0, func(t *testing.T, w worker) {
		wantError(t, w.block(w.holding(t, 41), w.id, func(add func() error) error {
			must(t, errors.Join(add(), add()))
			return errAbort
		}), errAbort)
		must(t, w.seal(w.holding(t, 40), w.db))
	}},
	{"a saturated pool loses nothing", 24, func(t *testing.T, w worker) {
		for _, size := range []int{1, 3} {
			w.pool.SetMaxOpenConns(size)
			var tasks sync.WaitGroup
			for range 12 {
				tasks.Go(func() { wantError(t, w.add(w.holding(t, 40)), nil) })
				tasks.Go(func() { wantError(t, w.seal(w.holding(t, 40), w.pool), nil) })
				tasks.Go(func() {
					_, err := w.pool.Exec(fmt.Sprintf("INSERT INTO notes VALUES (%d)", w.id))
					wantError(t, err, nil)
				})
			}
			tasks.Wait()
		}
		if n := w.number(t, "SELECT count(*) FROM notes WHERE invoice = %d"); n != 24 {
			t.Errorf("%d notes exist, want 24", n)
		}
	}},
	{"the ORM's rollbacks, scopes and hooks apply", 0, func(t *testing.T, w worker) {
		w.discard(t, w.holding(t, 50), w.id)
	}},
}

func runScenarios(t *testing.T, db *sql.DB, seal func(context.Context, *sql.DB) error, orms map[string]orm) {
	const amount = "SELECT amount FROM invoices WHERE id = %d"
	var all sync.WaitGroup // so that the evictions wait together
	id := 0
	for name, o := range orms {
		id++
		w := worker{o, id, db, seal}
		w.pool.SetMaxOpenConns(1)
		all.Go(func() {
			for _, s := range scenarios {
				t.Run(name+"/"+s.name, func(t *testing.T) {
					before := w.number(t, amount)
					s.run(t, w)
					if added := w.number(t, amount) - before; added != s.added {
						t.Errorf("%d was added, want %d", added, s.added)
					}
				})
			}
		})
	}
	all.Wait()
}
