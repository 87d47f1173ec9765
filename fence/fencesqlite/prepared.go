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

// preparedClaim returns insertClaim, prepared for a pool. Compiling the statement with the guard's triggers takes a
// third of a short block's time. SQLite compiles it again after a change of the schema or of a pragma. The caller must
// not hold a connection.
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
	// Concurrent first calls each leave a statement, which the pool closes with its connection.
	if _, replaced := prepared.Swap(key, weak.Make(insert)); !replaced {
		runtime.AddCleanup(db, func(key weak.Pointer[sql.DB]) { prepared.Delete(key) }, key)
	}
	return insert, nil
}
