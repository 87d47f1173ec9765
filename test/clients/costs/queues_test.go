package costs

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/test/internal/redistest"
)

type queue struct{ name, language string }

var queues = []queue{{"Celery", "Python"}, {"BullMQ", "TypeScript"}}

func (q queue) start(b *testing.B, c *clustertest.Cluster, source *tree) worker {
	return startWorker(b, endpoints(c), append(source.command(b, q.language, "jobs"), redistest.Start(b).Addr())...)
}

func eachBurst(b *testing.B, measure func(b *testing.B, kind string, jobs int)) {
	for _, row := range []struct{ kind, name string }{
		{"separate", "separate resources"}, {"shared", "shared resources"}, {"waiting", "shared resources, wait"},
	} {
		for _, jobs := range []int{20, 200} {
			b.Run(fmt.Sprintf("%d jobs/%s", jobs, row.name), func(b *testing.B) { measure(b, row.kind, jobs) })
		}
	}
}

// BenchmarkCostQueue measures the time for each job of a burst, from sending the first until the last has run. A worker
// on Redis runs two at a time, and their work is empty. The baseline is the queue without the adapter. Jobs that share
// a resource are postponed when they meet, so that row mostly shows the adapter's delay. The row after it has them wait
// up to 1 s in the cluster's queue.
func BenchmarkCostQueue(b *testing.B) {
	c, source := clustertest.Start(b, clustertest.Config{Nodes: 3}), checkout(b)
	for _, queue := range queues {
		b.Run(queue.name, func(b *testing.B) {
			w := queue.start(b, c, source)
			eachBurst(b, func(b *testing.B, kind string, jobs int) {
				cost.Compare(b, jobs, w.does("plain", jobs), w.does(kind, jobs))
			})
		})
	}
}

// BenchmarkCostAdapter compares the same bursts with those of the last release's adapters. Each release has its
// own Redis, and both use the same cluster.
func BenchmarkCostAdapter(b *testing.B) {
	c, trees := clustertest.Start(b, clustertest.Config{Nodes: 3}), []*tree{lastRelease(b), checkout(b)}
	for _, queue := range queues {
		b.Run(queue.name, func(b *testing.B) {
			released, current := queue.start(b, c, trees[0]), queue.start(b, c, trees[1])
			eachBurst(b, func(b *testing.B, kind string, jobs int) {
				cost.Compare(b, jobs, released.does(kind, jobs), current.does(kind, jobs))
			})
		})
	}
}
