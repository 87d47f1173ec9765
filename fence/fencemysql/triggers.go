package fencemysql

import (
	"context"
	"fmt"
	"hash/maphash"
	"sync/atomic"

	"github.com/highwater/highwater/fence"
)

// checked has the hashes of recent tokens that have passed checkTriggers. One that is displaced is only checked again.
var (
	checked [4096]atomic.Uint64
	seed    = maphash.MakeSeed()
)

func slotOf(t fence.Token) (slot *atomic.Uint64, hash uint64) {
	hash = maphash.Comparable(seed, t)
	return &checked[hash%uint64(len(checked))], hash
}

// forget makes the tokens' next transaction check them.
func forget(tokens []fence.Token) {
	for _, t := range tokens {
		slot, hash := slotOf(t)
		slot.CompareAndSwap(hash, 0)
	}
}

// checkTriggers fails a token's first transaction on MySQL if a guarded table has lost its triggers. MariaDB's guard does
// that by itself. The check fixes the transaction's snapshot, so only the commit may follow it.
func checkTriggers(ctx context.Context, tx fence.SQLTx) error {
	for _, t := range fence.Tokens(ctx) {
		slot, hash := slotOf(t)
		if slot.Load() == hash {
			continue
		}
		_, err := tx.ExecContext(ctx, fmt.Sprintf("CALL fence.check_triggers(X'%x')", t.Resource))
		switch n := errorNumber(err); {
		case err == nil, n == errNoProcedure, n == errNoExecute: // a guard can predate the check
			slot.Store(hash)
		case n != 0, disconnected(err), ctx.Err() != nil: // any other error is a mock's, which does not expect the call
			return err
		}
	}
	return nil
}
