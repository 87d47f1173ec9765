package fencesqlite

import (
	"context"
	"database/sql"
	"runtime"
	"sync"
	"weak"
)

const insertClaim = "INSERT INTO fence_claim (resource, token, holder) VALUES (?, ?, ?)"

// prepared maps a weak.Pointer[sql.DB] to a weak.Pointer[sql.Stmt]. A pool and its open statements refer to each other,
// so the statement lasts as long as the pool, and a strong pointer to it would keep a closed pool in memory.
var prepared sync.Map

// preparedClaim returns the prepared INSERT that presents a token, which is cached for each pool. Compiling it with the
// guard's triggers would take a third of a short transaction's time. SQLite recompiles it by itself after a change of
// the schema or of a pragma. The caller must not hold a connection, because preparing needs one from the pool.
func preparedClaim(ctx context.Context, db *sql.DB) (*sql.Stmt, error) {
	key := weak.Make(db)
	if known, ok := prepared.Load(key); ok {
		if insert := known.(weak.Pointer[sql.Stmt]).Value(); insert != nil {
			return insert, nil
		}
	}
	insert, err := db.PrepareContext(ctx, insertClaim)
	if err != nil {
		return nil, err
	}
	// Concurrent first calls each prepare a statement, and the last one is cached. The others need no cleanup, because
	// the pool closes a statement together with its connection.
	if _, replaced := prepared.Swap(key, weak.Make(insert)); !replaced {
		runtime.AddCleanup(db, func(key weak.Pointer[sql.DB]) { prepared.Delete(key) }, key)
	}
	return insert, nil
}
