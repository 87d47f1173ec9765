package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/cluster/internal/task"
)

const diskInterval = time.Second

// diskMonitor watches for a nearly full disk and vanished data files. Such a node is not ready and
// transfers leadership. If no other node can lead, it refuses writes before a failed write becomes
// fatal.
type diskMonitor struct {
	node          *viewLayer
	problem       task.Value[error]
	refusesWrites atomic.Bool
}

func (d *diskMonitor) filesDisappeared() bool {
	return errors.Is(d.problem.Load(), storage.ErrDisappeared)
}

// warning reports a slow disk, or returns "".
func (d *diskMonitor) warning() string {
	if median, _ := d.node.store.WriteLatency(); median >= storage.SlowWrite {
		return fmt.Sprintf("its disk is slow: a write takes %v", median.Round(time.Millisecond))
	}
	return ""
}

func (d *diskMonitor) run() {
	n := d.node
	var full, missing error
	for ok := true; ok; ok = n.sleep(diskInterval) {
		d.update(&full, n.store.CheckSpace(full != nil), "the disk is almost full", "the disk has space again")
		d.update(&missing, n.store.CheckPresent(), "data files are missing", "data files are back")
		problem := cmp.Or(missing, full)
		d.problem.Store(problem)
		refuse := problem != nil && n.leader.current().self && !n.up.stepDown()
		if d.refusesWrites.Swap(refuse) != refuse {
			n.logger.Warn("no other node can lead", "refuses_writes", refuse)
		}
	}
}

// update stores the result of a check, and logs when it starts or stops failing.
func (d *diskMonitor) update(state *error, err error, failed, recovered string) {
	switch {
	case *state == nil && err != nil:
		d.node.logError(failed, err)
	case *state != nil && err == nil:
		d.node.logger.Info(recovered)
	}
	*state = err
}
