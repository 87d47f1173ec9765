package conform_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// authority issues increasing tokens until it reaches end, if that is set.
type authority struct{ last, end lease.Token }

func (a *authority) Acquire(_ context.Context, resource, holder string) (lease.Lease, error) {
	a.last++
	if a.last == a.end {
		return lease.Lease{}, errors.New("no leader")
	}
	return lease.Lease{Resource: resource, Token: a.last, Holder: holder}, nil
}

// mutex is a lock on which synctest sees goroutines block.
type mutex chan struct{}

func (m mutex) Lock()   { m <- struct{}{} }
func (m mutex) Unlock() { <-m }

// guarded is an in-memory store with a guard that is correct unless flaw is set.
type guarded struct {
	flaw string

	mu      mutex // stands for a real guard's lock on a mark
	values  map[string]string
	marks   map[string]fence.Mark
	durable map[string]fence.Mark // the marks that survive a restart
	by      string                // the path of the last write
}

func newGuarded(flaw string) *guarded {
	return &guarded{flaw: flaw, mu: make(mutex, 1), values: map[string]string{}, marks: map[string]fence.Mark{}, durable: map[string]fence.Mark{}}
}

func (g *guarded) About(context.Context) (conform.About, error) {
	a := conform.About{Server: "memory", Marks: "a map", Level: fence.LevelEnforced,
		Access: []conform.Access{{Who: "import user", What: "the map", May: "write"}, {Who: "import user", What: "another map", May: "write"}, {Who: "admin", What: "the map", May: "write"}}}
	if g.flaw == "reports only, and says so" {
		a.Level = fence.LevelNone
	}
	return a, nil
}

func (g *guarded) Paths() []string { return []string{"write", "import"} }

// RaisedBy reports a different account for each path.
func (g *guarded) RaisedBy(context.Context, string) (string, []string, error) {
	return g.by + " user", []string{"the map"}, nil
}

// name returns the key under which the guard stores a resource's mark.
func (g *guarded) name(resource string) string {
	switch g.flaw {
	case "names are folded":
		return strings.ToLower(resource)
	case "names are trimmed":
		return strings.TrimSpace(resource)
	case "names are normalized":
		return strings.ReplaceAll(resource, "e\u0301", "\u00e9")
	case "names are decoded":
		return strings.ReplaceAll(resource, "%2D", "-")
	case "one mark for all":
		return "all"
	}
	return resource
}

// less reports whether a token is below a mark.
func (g *guarded) less(token, mark int64) bool {
	switch g.flaw {
	case "numbers are compared as text":
		return strconv.FormatInt(token, 10) < strconv.FormatInt(mark, 10)
	case "numbers are compared in single precision":
		return float32(token) < float32(mark)
	case "numbers are compared as 32 bits":
		return int32(token) < int32(mark)
	case "a token counts once":
		return token <= mark
	}
	return token < mark
}

// admit checks a token and raises the mark. It returns a function that undoes the raise or, with the flaw "the mark
// follows the write", one that performs it.
func (g *guarded) admit(path, resource string, tokens []fence.Token) (undo func(), err error) {
	nothing := func() {}
	if g.flaw == "reports only" || g.flaw == "reports only, and says so" || g.flaw == "one path is unguarded" && path == "import" {
		return nothing, nil
	}
	at := slices.IndexFunc(tokens, func(t fence.Token) bool { return g.name(t.Resource) == g.name(resource) })
	if at < 0 && g.flaw == "any resource's token will do" && len(tokens) > 0 {
		at = 0
	}
	if at < 0 {
		if g.flaw == "accepts what has no token" && len(tokens) == 0 {
			return nothing, nil
		}
		return nil, fence.ErrNoToken
	}
	t, name := tokens[at], g.name(resource)
	if !lease.Token(t.Number).Valid() && g.flaw != "takes any number" {
		return nil, fmt.Errorf("%w: no token", conform.ErrRefused)
	}
	mark := g.marks[name]
	switch {
	case g.less(t.Number, mark.Number):
		if g.flaw == "the mark is the last token that came" {
			break
		}
		return nil, &fence.StaleTokenError{Resource: resource, Token: t.Number, HighWater: mark.Number}
	case t.Number == mark.Number && t.Holder != mark.Holder && g.flaw != "holders are not compared":
		return nil, &fence.ConflictError{Resource: resource, Token: t.Number}
	}
	if g.flaw == "the mark follows the write" { // the caller raises it
		return func() { g.raise(name, t) }, nil
	}
	g.raise(name, t)
	return func() {
		if g.flaw != "a raise outlives its transaction" {
			g.marks[name], g.durable[name] = mark, mark
		}
	}, nil
}

func (g *guarded) raise(name string, t fence.Token) {
	mark := fence.Mark{Number: t.Number, Holder: t.Holder}
	g.marks[name] = mark
	if g.flaw != "marks are in memory" {
		g.durable[name] = mark
	}
}

func (g *guarded) Write(_ context.Context, path, resource, value string, tokens ...fence.Token) error {
	if g.flaw == "checks, and then writes" && len(tokens) > 0 { // the older one checks first
		time.Sleep(time.Duration(tokens[0].Number % 1000))
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	raise, err := g.admit(path, resource, tokens)
	if err != nil && g.flaw == "refusals are written later" {
		time.AfterFunc(time.Millisecond, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.values[resource] = value
		})
	}
	if err != nil && g.flaw != "refusals are written all the same" {
		return err
	}
	if g.flaw == "checks, and then writes" { // the older one's write takes longer
		g.mu.Unlock()
		time.Sleep(time.Second / time.Duration(tokens[0].Number%1000))
		g.mu.Lock()
	}
	if g.flaw == "the mark follows the write" {
		raise()
	}
	if g.flaw != "writes are lost" {
		g.values[resource] = value
	}
	g.by = path
	return err
}

func (g *guarded) Delete(_ context.Context, resource string, tokens ...fence.Token) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.flaw != "deletion is unguarded" {
		if _, err := g.admit("delete", resource, tokens); err != nil {
			return err
		}
	}
	delete(g.values, resource)
	if g.flaw == "the mark goes with the row" {
		delete(g.marks, g.name(resource))
	}
	return nil
}

func (g *guarded) Seal(_ context.Context, token fence.Token) error {
	if g.flaw == "a seal has no effect" {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	raise, err := g.admit("seal", token.Resource, []fence.Token{token})
	if err == nil && g.flaw == "the mark follows the write" {
		raise()
	}
	return err
}

// pending holds the guard's lock, as a transaction does.
type pending struct {
	g               *guarded
	resource, value string
	undo            func()
	unlocked        bool
}

func (g *guarded) Open(_ context.Context, resource, value string, tokens ...fence.Token) (conform.Pending, error) {
	g.mu.Lock()
	undo, err := g.admit("write", resource, tokens)
	if err != nil {
		g.mu.Unlock()
		return nil, err
	}
	p := &pending{g: g, resource: resource, value: value, undo: undo}
	if g.flaw == "checks and does not lock" || g.flaw == "the mark follows the write" {
		p.unlocked = true
		g.mu.Unlock()
	}
	return p, nil
}

func (p *pending) Commit(context.Context) error {
	if p.unlocked {
		p.g.mu.Lock()
	}
	defer p.g.mu.Unlock()
	p.g.values[p.resource] = p.value
	if p.g.flaw == "the mark follows the write" {
		p.undo()
	}
	return nil
}

func (p *pending) Abort(context.Context) error {
	if p.unlocked {
		p.g.mu.Lock()
	}
	defer p.g.mu.Unlock()
	if p.g.flaw != "the mark follows the write" {
		p.undo()
	}
	return nil
}

func (g *guarded) Read(_ context.Context, resource string) (string, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.values[resource], nil
}

func (g *guarded) Mark(_ context.Context, resource string) (fence.Mark, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.marks[g.name(resource)], nil
}

func (g *guarded) Close() error { return nil }

func (g *guarded) restart(context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.marks = map[string]fence.Mark{}
	maps.Copy(g.marks, g.durable)
	if g.flaw == "data is in memory" {
		g.values = map[string]string{}
	}
	return nil
}

func options(g *guarded) conform.Options {
	return conform.Options{Target: "memory:", Authority: "of the test", Resource: "verify/B-1042", Restart: g.restart}
}

func floor() *authority { return &authority{last: lease.AutoFloor(1_796_000_000)} }

func TestCorrectGuardPasses(t *testing.T) { synctest.Test(t, testCorrectGuardPasses) }

func testCorrectGuardPasses(t *testing.T) {
	g := newGuarded("")
	r, err := conform.Run(t.Context(), g, floor(), options(g))
	if err != nil || !r.Holds || len(r.Failed()) > 0 || len(r.Results) < 60 {
		t.Errorf("%v, %d results, failed: %v", err, len(r.Results), r.Failed())
	}
	var cases []int
	for _, x := range r.Results {
		cases = append(cases, x.Case)
	}
	slices.Sort(cases)
	if got, want := slices.Compact(cases), []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 15, 16, 19, 20, 21, 23, 24, 25, 26, 27, 28, 30, 38, 56}; !slices.Equal(got, want) {
		t.Errorf("cases %v, want %v", got, want)
	}
}

// After fence raise --from-authority, the mark equals the next token.
func TestMarkAtTheNextTokenPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, a := newGuarded(""), floor()
		o := options(g)
		g.marks[o.Resource] = fence.Mark{Number: int64(a.last) + 1}
		g.durable[o.Resource] = g.marks[o.Resource]
		if r, err := conform.Run(t.Context(), g, a, o); err != nil || !r.Holds {
			t.Errorf("%v, failed: %v", err, r.Failed())
		}
	})
}

func TestEachFlawIsFoundByItsCase(t *testing.T) {
	for flaw, found := range map[string]int{
		"reports only, and says so":                2,
		"reports only":                             5,
		"writes are lost":                          3,
		"the mark is the last token that came":     5,
		"refusals are written all the same":        5,
		"a token counts once":                      6,
		"one path is unguarded":                    7,
		"accepts what has no token":                8,
		"marks are in memory":                      9,
		"data is in memory":                        9,
		"a seal has no effect":                     11,
		"any resource's token will do":             12,
		"deletion is unguarded":                    15,
		"the mark goes with the row":               16,
		"holders are not compared":                 19,
		"takes any number":                         20,
		"numbers are compared as text":             21,
		"numbers are compared in single precision": 21,
		"numbers are compared as 32 bits":          21,
		"names are folded":                         23,
		"names are trimmed":                        23,
		"names are normalized":                     23,
		"names are decoded":                        23,
		"the mark follows the write":               25,
		"checks and does not lock":                 26,
		"a raise outlives its transaction":         28,
		"refusals are written later":               5,
		"checks, and then writes":                  30,
		"one mark for all":                         56,
	} {
		t.Run(flaw, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // skips the waits for blocked writers
				g := newGuarded(flaw)
				// A run may fail because of the flaw. Its earlier results still count.
				r, err := conform.Run(t.Context(), g, floor(), options(g))
				if r.Holds || !slices.ContainsFunc(r.Failed(), func(x conform.Result) bool { return x.Case == found }) {
					t.Errorf("case %d does not find it (%v); failed: %v", found, err, r.Failed())
				}
			})
		})
	}
}

func TestFailedAttemptIsNotARejection(t *testing.T) {
	synctest.Test(t, testFailedAttemptIsNotARejection)
}

func testFailedAttemptIsNotARejection(t *testing.T) {
	g := &failing{newGuarded("")}
	r, err := conform.Run(t.Context(), g, floor(), options(g.guarded))
	if err != nil || r.Holds {
		t.Fatalf("%v, holds %v", err, r.Holds)
	}
	for _, x := range r.Failed() {
		if !strings.Contains(x.Seen, "failed (connection reset") {
			t.Errorf("%+v", x)
		}
	}
}

// failing is a correct guard behind an unreliable connection.
type failing struct{ *guarded }

func (f *failing) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	if err := f.guarded.Write(ctx, path, resource, value, tokens...); err != nil {
		return errors.New("connection reset")
	}
	return nil
}

func TestTokensBelowTheMarkAreNotPresented(t *testing.T) {
	g := newGuarded("")
	if err := g.Seal(t.Context(), fence.Token{Resource: "verify/B-1042", Number: 1000, Holder: "w"}); err != nil {
		t.Fatal(err)
	}
	r, err := conform.Run(t.Context(), g, &authority{}, options(g))
	if err == nil || !strings.Contains(hint.Of(err), "highwater floor --at-least 1000") || r.Holds || len(g.values) > 0 {
		t.Errorf("%v, %+v", err, r)
	}
}

func TestUserResourceIsRestoredAndNothingElseIsWritten(t *testing.T) {
	g := newGuarded("")
	g.values["invoices/1"] = "old"
	r, err := conform.Run(t.Context(), g, floor(), userOptions(g))
	if err != nil || !r.Holds {
		t.Errorf("%v, failed: %v", err, r.Failed())
	}
	if len(g.values) != 1 || g.values["invoices/1"] != "old" || len(g.marks) != 1 {
		t.Errorf("values %v, marks %v", g.values, g.marks)
	}
	for _, used := range r.Tokens {
		if used.Resource != "invoices/1" {
			t.Errorf("a token of %s was used", used.Resource)
		}
	}
	for _, a := range r.Access {
		if want := map[string]string{"import user the map": "import"}[a.Who+" "+a.What]; a.Tried != want {
			t.Errorf("%s, %s: tried along %q, want %q", a.Who, a.What, a.Tried, want)
		}
	}
}

// deadlocking is a database that aborts the newer of two conflicting transactions.
type deadlocking struct {
	*guarded
	met sync.Map // by token
}

func (d *deadlocking) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	if len(tokens) == 1 {
		d.met.Store(tokens[0].Number, true)
		defer d.met.Delete(tokens[0].Number)
		time.Sleep(time.Millisecond) // on the fake clock
		if _, older := d.met.Load(tokens[0].Number - 1); older {
			return fmt.Errorf("%w: deadlock", conform.ErrRefused)
		}
	}
	return d.guarded.Write(ctx, path, resource, value, tokens...)
}

func TestUserPathIsRetriedAfterADeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuarded("")
		g.values["invoices/1"] = "old"
		if r, err := conform.Run(t.Context(), &deadlocking{guarded: g}, floor(), userOptions(g)); err != nil || !r.Holds {
			t.Errorf("%v, failed: %v", err, r.Failed())
		}
	})
}

func userOptions(g *guarded) conform.Options {
	o := options(g)
	o.Resource, o.Owners = "invoices/1", true
	return o
}

// If the value cannot be restored, the error must quote it.
func TestUserValueIsRestoredAfterAFailedRun(t *testing.T) {
	for _, c := range []struct {
		name, found, left, says string
		run                     func(g *guarded, o *conform.Options, cancel func()) conform.Target
	}{
		{"it is interrupted", "old", "old", "the check was interrupted", func(g *guarded, o *conform.Options, cancel func()) conform.Target {
			return &stopping{g, "1005", cancel}
		}},
		{"the restart fails", "old", "old", "could not be restarted: no", func(g *guarded, o *conform.Options, cancel func()) conform.Target {
			o.Restart = func(context.Context) error { return errors.New("no") }
			return g
		}},
		{"the authority is gone", "old", "old", "no leader", func(g *guarded, o *conform.Options, cancel func()) conform.Target { return g }},
		{"the first path refuses everybody", "old", "old", "", func(g *guarded, o *conform.Options, cancel func()) conform.Target {
			return &refusing{guarded: g, path: "write"}
		}},
		{"no path takes it", "old", "old", "no path writes the value", func(g *guarded, o *conform.Options, cancel func()) conform.Target {
			return &refusing{guarded: g, value: "old"}
		}},
		{"what is read is not the value", "old", "the value is old", "NOT restored. It was \"the value is old\"", func(g *guarded, o *conform.Options, cancel func()) conform.Target {
			return wordy{g}
		}},
		{"it is too long", strings.Repeat("x", 64<<10+1), "xxx", "--resource", untouched},
		{"it is no text", "\xff\xd8", "\xff\xd8", "--resource", untouched},
		{"there is none", "", "", "--resource", func(g *guarded, o *conform.Options, cancel func()) conform.Target { return g }},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			g := newGuarded("")
			if c.found != "" {
				g.values["invoices/1"] = c.found
			}
			o := userOptions(g)
			leases := floor()
			if c.says == "no leader" {
				leases.end = leases.last + 3
			}
			r, err := conform.Run(ctx, c.run(g, &o, cancel), leases, o)
			if r.Holds || c.says == "" && err != nil || c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)) {
				t.Errorf("%v, want %q; holds %v", err, c.says, r.Holds)
			}
			if got := g.values["invoices/1"]; !strings.HasPrefix(got, c.left) {
				t.Errorf("%q is left, want %q", got, c.left)
			}
		})
	}
}

func untouched(g *guarded, _ *conform.Options, _ func()) conform.Target {
	return &refusing{guarded: g, path: "write"} // any write would be seen
}

// stopping interrupts the run when a given value is written.
type stopping struct {
	*guarded
	at     string
	cancel func()
}

func (s *stopping) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	if value == s.at {
		s.cancel()
	}
	return s.guarded.Write(ctx, path, resource, value, tokens...)
}

// refusing rejects a given path or value.
type refusing struct {
	*guarded
	path, value string
}

func (r *refusing) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	if path == r.path || value == r.value {
		return conform.ErrRefused
	}
	return r.guarded.Write(ctx, path, resource, value, tokens...)
}

// The read command may add a newline, and the target may be busy for a while, as a proxy is after a crash.
func TestUserValueIsRestoredExactly(t *testing.T) {
	for _, value := range []string{"old", "two\nlines\n", "1.50", " x ", strings.Repeat("long ", 1000)} {
		for name, target := range map[string]func(*guarded, *conform.Options) conform.Target{
			"as it is":          func(g *guarded, _ *conform.Options) conform.Target { return g },
			"as a command says": func(g *guarded, _ *conform.Options) conform.Target { return echoing{g} },
			"after a crash": func(g *guarded, o *conform.Options) conform.Target {
				q := &quarantined{guarded: g}
				o.Restart = func(context.Context) error {
					q.until = time.Now().Add(30 * time.Minute)
					return nil
				}
				return q
			},
		} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					g := newGuarded("")
					g.values["invoices/1"] = value
					o := userOptions(g)
					var notes []string
					o.Note = func(text string) { notes = append(notes, text) }
					r, err := conform.Run(t.Context(), target(g, &o), floor(), o)
					if err != nil || !r.Holds || g.values["invoices/1"] != value {
						t.Errorf("%q became %q: %v, failed: %v", value, g.values["invoices/1"], err, r.Failed())
					}
					if len(notes) == 0 || !strings.Contains(notes[0], strconv.Quote(value)[1:len(strconv.Quote(value))-1]) {
						t.Errorf("nobody could put it back by hand: %q", notes)
					}
				})
			})
		}
	}
}

// echoing appends a newline to the value that it reads.
type echoing struct{ *guarded }

func (e echoing) Read(ctx context.Context, resource string) (string, error) {
	value, err := e.guarded.Read(ctx, resource)
	return value + "\n", err
}

// quarantined is busy for a while after a restart, but still rejects late writes.
type quarantined struct {
	*guarded
	until time.Time
}

func (q *quarantined) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	if rest := time.Until(q.until); rest > 0 && len(tokens) > 0 && tokens[0].Number >= q.marks[resource].Number {
		return fmt.Errorf("%w: %w", fence.ErrBusy, &lease.Error{RetryAfter: rest})
	}
	return q.guarded.Write(ctx, path, resource, value, tokens...)
}

// wordy returns more than the value.
type wordy struct{ *guarded }

func (w wordy) Read(ctx context.Context, resource string) (string, error) {
	value, err := w.guarded.Read(ctx, resource)
	return "the value is " + value, err
}
