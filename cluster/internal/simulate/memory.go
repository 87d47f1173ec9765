package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
)

// maxWorkerMemory limits the resident memory of a process that runs a simulation, in bytes. It is above the GOMEMLIMIT
// of workerEnv, so uncollected garbage alone does not reach it.
const maxWorkerMemory = 5 << 30

var errMemory = errors.New("memory")

// watchMemory calls stop if a process's resident memory exceeds limit before ctx is done. It needs Linux's /proc. The
// process that runs a simulation cannot watch itself, because the extra activity would change the simulation's course.
func watchMemory(ctx context.Context, pid int, limit int64, stop context.CancelCauseFunc) {
	for task.Sleep(ctx, 200*time.Millisecond) {
		var size, resident int64 // both in pages
		statm, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
		if _, err := fmt.Sscan(string(statm), &size, &resident); err == nil && resident*int64(os.Getpagesize()) > limit {
			stop(fmt.Errorf("%w: the run used more than %d MiB", errMemory, limit>>20))
		}
	}
}
