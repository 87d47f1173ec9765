package guards

import (
	"context"
	"fmt"
	"time"

	"github.com/highwater/highwater/fence"
)

// sqliteGrace is how long a process must hold the write lock to count as stalled.
const sqliteGrace = 2 * time.Second

// sqliteBlockers returns the process that keeps a database's write lock for all of sqliteGrace, if any. Like
// sqliteWriter, it must not run while this process has the database open.
func sqliteBlockers(ctx context.Context, file string) []fence.Blocker {
	pid := sqliteWriter(file)
	for began := time.Now(); pid > 0 && sqliteWriter(file) == pid && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if time.Since(began) >= sqliteGrace {
			return []fence.Blocker{{Session: fmt.Sprint("process ", pid), End: fmt.Sprint("kill -KILL ", pid)}}
		}
	}
	return nil
}
