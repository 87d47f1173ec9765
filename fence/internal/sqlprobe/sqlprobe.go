// Package sqlprobe has the code that the conformance check (highwater fence verify) shares between PostgreSQL, MySQL
// and SQLite: test reads and writes in a scratch table.
package sqlprobe

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/lease"
)

// Tx is an open transaction that has presented its tokens.
type Tx interface {
	conform.Pending
	// Run runs a statement and returns the number of rows that it wrote.
	Run(ctx context.Context, s conform.Statement) (int64, error)
}

// Path is one way to write a value to the scratch table, which has the columns resource, n and value.
type Path struct {
	Name string
	// Write returns the number of rows that it wrote.
	Write func(ctx context.Context, tx Tx, resource, value string) (int64, error)
}

// SQL returns a write path that runs statements, in which {r} is the resource and {v} the value.
func SQL(name string, statements ...string) Path {
	return Path{name, func(ctx context.Context, tx Tx, resource, value string) (total int64, err error) {
		for _, text := range statements {
			n, err := tx.Run(ctx, bind(text, resource, value))
			if err != nil {
				return 0, err
			}
			total += n
		}
		return total, nil
	}}
}

var placeholder = regexp.MustCompile(`\{[rv]\}`)

func bind(text, resource, value string) conform.Statement {
	s := conform.Statement{Parts: placeholder.Split(text, -1)}
	for _, name := range placeholder.FindAllString(text, -1) {
		s.Args = append(s.Args, map[string]any{"{r}": resource, "{v}": value}[name])
	}
	return s
}

// Driver is what differs between the databases.
type Driver struct {
	Table string // the scratch table
	Paths []Path // the ways to write to Table; the first must be an INSERT
	// Create creates the scratch table, unless it has done so already.
	Create func(ctx context.Context) error
	// Begin starts a transaction on a connection of its own and presents the tokens. The Tx can be non-nil even after
	// an error.
	//
	// purpose is empty for a seal, and for the user's SQL. For the conformance check's own SQL, it is the name of the
	// Path that writes, or else "insert", "delete" or "exempt".
	Begin func(ctx context.Context, purpose string, tokens []fence.Token) (Tx, error)
	// Query returns the first value of a query that the conformance check itself, and not the user, has written.
	Query func(ctx context.Context, s conform.Statement) (string, error)
	// Translate returns the error of package fence for a guard's rejection.
	Translate func(error) error
	// Denied reports whether an error that Translate leaves unchanged comes from the guard or from a missing permission.
	Denied func(error) bool
	// Retry, if not nil, reports whether an error means that the server has rolled the transaction back for a temporary
	// reason, such as a deadlock. The transaction is then run again.
	Retry func(error) bool
}

// Core implements the reads and writes of [conform.Target] and its optional interfaces.
//
// The field is a pointer to keep Core comparable. The exported Prober types embed Core, and were released as comparable
// types.
type Core struct{ driver *Driver }

// New returns the core for a database.
func New(d Driver) Core { return Core{&d} }

// Paths lists the kinds of SQL write that the server and the account support.
func (c *Core) Paths() (names []string) {
	for _, p := range c.driver.Paths {
		names = append(names, p.Name)
	}
	return names
}

// Write presents the tokens and writes a value in one transaction.
func (c *Core) Write(ctx context.Context, path, resource, value string, tokens ...fence.Token) error {
	i := slices.Index(c.Paths(), path)
	if i < 0 {
		return fmt.Errorf("there is no path %q", path)
	}
	if err := c.driver.Create(ctx); err != nil {
		return err
	}
	return c.commit(ctx, path, tokens, c.driver.Paths[i].write(ctx, resource, value))
}

// Open starts an insert and leaves its transaction open.
func (c *Core) Open(ctx context.Context, resource, value string, tokens ...fence.Token) (conform.Pending, error) {
	if err := c.driver.Create(ctx); err != nil {
		return nil, err
	}
	return c.begin(ctx, "insert", tokens, c.driver.Paths[0].write(ctx, resource, value))
}

// Delete deletes the resource's rows.
func (c *Core) Delete(ctx context.Context, resource string, tokens ...fence.Token) error {
	if err := c.driver.Create(ctx); err != nil {
		return err
	}
	return c.commit(ctx, "delete", tokens,
		runAll(ctx, bind("DELETE FROM "+c.driver.Table+" WHERE resource = {r}", resource, "")))
}

// Exec presents the tokens and runs the user's statements in one transaction.
func (c *Core) Exec(ctx context.Context, statements []conform.Statement, tokens ...fence.Token) error {
	return c.commit(ctx, "", tokens, runAll(ctx, statements...))
}

// Seal presents a token in a transaction that does nothing else.
func (c *Core) Seal(ctx context.Context, token fence.Token) error { return c.Exec(ctx, nil, token) }

// Read returns the value in the resource's latest row of the scratch table.
func (c *Core) Read(ctx context.Context, resource string) (string, error) {
	if err := c.driver.Create(ctx); err != nil {
		return "", err
	}
	query := "SELECT value FROM " + c.driver.Table + " WHERE resource = {r} ORDER BY n DESC LIMIT 1"
	value, err := c.driver.Query(ctx, bind(query, resource, ""))
	return value, c.driver.Translate(err)
}

// Exempt returns t with its Query and Begin set to functions that use c.
func Exempt(c *Core, t conform.ExemptTable) *conform.ExemptTable {
	t.Query = c.driver.Query
	t.Begin = func(ctx context.Context, all []conform.Statement, tokens ...fence.Token) (conform.Pending, error) {
		return c.begin(ctx, "exempt", tokens, runAll(ctx, all...))
	}
	return &t
}

func (p Path) write(ctx context.Context, resource, value string) func(Tx) error {
	return func(tx Tx) error {
		n, err := p.Write(ctx, tx, resource, value)
		if err == nil && n == 0 {
			err = errors.New("nothing was written")
		}
		return err
	}
}

func runAll(ctx context.Context, statements ...conform.Statement) func(Tx) error {
	return func(tx Tx) error {
		for _, s := range statements {
			if _, err := tx.Run(ctx, s); err != nil {
				return err
			}
		}
		return nil
	}
}

func (c *Core) commit(ctx context.Context, purpose string, tokens []fence.Token, do func(Tx) error) error {
	for n := 1; ; n++ {
		tx, err := c.begin(ctx, purpose, tokens, do)
		if err == nil {
			err = tx.Commit(ctx)
		}
		if n == 10 || c.driver.Retry == nil || !c.driver.Retry(err) {
			return err
		}
	}
}

func (c *Core) begin(
	ctx context.Context, purpose string, tokens []fence.Token, do func(Tx) error,
) (conform.Pending, error) {
	tx, err := c.driver.Begin(ctx, purpose, tokens)
	if err == nil {
		err = do(tx)
	}
	if err == nil {
		return pending{tx, c}, nil
	}
	if tx != nil {
		tx.Abort(context.WithoutCancel(ctx))
	}
	return nil, c.classify(err)
}

type pending struct {
	Tx
	core *Core
}

func (p pending) Commit(ctx context.Context) error { return p.core.classify(p.Tx.Commit(ctx)) }

// classify converts a driver's error to one that [conform.Target] documents.
func (c *Core) classify(err error) error {
	switch err = c.driver.Translate(err); {
	case err == nil, errors.Is(err, fence.ErrFenced), errors.Is(err, fence.ErrNoToken), errors.Is(err, fence.ErrBusy):
	case errors.As(err, new(*lease.Error)), c.driver.Denied(err):
		return fmt.Errorf("%w: %w", conform.ErrRefused, err)
	}
	return err
}
