package guards

import (
	"context"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/lease"
)

// kind describes one kind of guarded store, such as PostgreSQL or S3.
type kind struct {
	name   string
	tables bool // whether the kind guards SQL tables, and takes the options about them
	evicts bool // whether the kind can end a stalled holder's session, and takes --no-evict

	unsupported error // why this platform lacks the kind; the other fields are then empty

	// zero is an unopened guard of the type that open returns. Type assertions on it show which commands this kind of
	// store supports, without connecting.
	zero guard
	open func(ctx context.Context, target string) (guard, error)
	// check validates a target without connecting.
	check func(ctx context.Context, target string) error
	// probe connects to the store for the conformance check of fence verify. The result has connections of its own, so
	// the caller must close it.
	probe func(ctx context.Context, target string) (conform.Target, error)

	// The following fields may be nil.
	notInstalled error // the ErrNotInstalled of this store's package under fence/
	plan         func(InstallOptions) (string, error)
	planRemoval  func(fence.UninstallScript) (string, error)
	checkOptions func(InstallOptions) error
}

var kinds = map[string]kind{
	"postgres":   postgresKind,
	"postgresql": postgresKind,
	"file":       filesKind,
	"http":       httpKind(proxyTransport),
	"https":      httpKind(proxyTransport),
	"mariadb":    mysqlKind,
	"mysql":      mysqlKind,
	"redis":      redisKind,
	"rediss":     redisKind,
	"s3":         s3Kind,
	"sqlite":     sqliteKind,
}

// guard is a connection to a guarded store.
type guard interface {
	status(ctx context.Context) (Report, error)
	verify(ctx context.Context) (Report, error)
	floor(ctx context.Context) (lease.Token, error)
	raise(ctx context.Context, resource string, to lease.Token) (int64, error)
	// above lists the stored marks that are larger than limit, including the minimum mark.
	above(ctx context.Context, limit lease.Token) ([]fence.NamedMark, error)
	// reset lowers the marks that r lists, and returns those that it lowered. The guard keeps a [fence.ResetRecord] of
	// the change.
	reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error)
	// seal presents the tokens of ctx, with a writer's privileges.
	seal(ctx context.Context) error
	// close disconnects. It returns the error of the operation, to which it can add a hint.
	close(ctx context.Context, operation error) error
}

// Only some guards implement the following interfaces.
type (
	installer interface {
		install(ctx context.Context, o InstallOptions) (Installation, error)
	}
	uninstaller interface {
		uninstall(ctx context.Context, table string, dropMarks bool) error
	}
	// cooperativeUninstaller removes a cooperative guard. The guard of every SQL database implements it.
	cooperativeUninstaller interface {
		uninstallCooperative(ctx context.Context, alsoTable string, dropMarks bool) error
	}
	pruner interface {
		prune(ctx context.Context, p fence.Prune) (fence.Pruned, error)
	}
	// markReader is a guard that can return a resource's mark, and where the mark is stored. For other guards, the mark
	// is read through the connection that kind.probe opens.
	markReader interface {
		mark(ctx context.Context, resource string) (fence.Mark, string, error)
	}
)

// supports reports whether the guard of a target implements G.
func supports[G any](t Target) bool {
	_, ok := t.kind.zero.(G)
	return ok
}

// use opens a target that [supports] G, calls do, and closes it.
func use[G, T any](ctx context.Context, t Target, do func(G) (T, error)) (result T, err error) {
	g, err := t.kind.open(ctx, t.text)
	if err != nil {
		return result, err
	}
	result, err = do(g.(G))
	return result, g.close(ctx, err)
}

// connectionless is embedded by the guards that have nothing to close.
type connectionless struct{}

func (connectionless) close(_ context.Context, operation error) error { return operation }

// errorOf drops the result of a call that only validates.
func errorOf[T any](_ T, err error) error { return err }
