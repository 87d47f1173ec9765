package fence

import (
	"context"
	"database/sql"
)

// Sealer is a guard that a new holder can seal: once Seal has returned nil, the guard has durably recorded the
// tokens of ctx, and rejects older ones. Seal writes no data and needs only a writer's privileges.
//
// After an error that matches [ErrBusy], an older token's write is still in progress, and Seal can be called again.
// After an error that matches [ErrFenced], another holder has taken over.
//
// Seal returns soon after ctx has ended, even if the store does not respond. It may still take effect afterwards.
type Sealer interface {
	Seal(ctx context.Context) error
}

// SealFunc adapts a function to [Sealer].
type SealFunc func(ctx context.Context) error

// Seal calls f.
func (f SealFunc) Seal(ctx context.Context) error { return f(ctx) }

// Guard returns the PostgreSQL guard of db as a [Sealer]. Packages fencepgx, fencemysql and fencesqlite have the
// same function for their databases.
func Guard(db *sql.DB) Sealer {
	return SealFunc(func(ctx context.Context) error { return Seal(ctx, db) })
}
