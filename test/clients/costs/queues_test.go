package costs

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/test/internal/redistest"
)

// BenchmarkCostQueue measures the time for each job of a burst, from sending the first until the last has run. A worker
// on Redis runs two at a time, and their work is empty. The baseline is the queue without the adapter. Jobs that share
// a resource are postponed when they meet, so that row mostly shows the adapter's delay. The row after it has them wait
// up to 1 s in the cluster's queue.
func BenchmarkCostQueue(b *testing.B) {
	c, source := clustertest.Start(b, clustertest.Config{Nodes: 3}), checkout(b)
	for _, queue := range []struct{ name, language string }{{"Celery", "Python"}, {"BullMQ", "TypeScript"}} {
		b.Run(queue.name, func(b *testing.B) {
			w := startWorker(b, endpoints(c), append(source.command(b, queue.language, "jobs"), redistest.Start(b).Addr())...)
			for _, row := range []struct{ kind, name string }{
				{"separate", "separate resources"}, {"shared", "shared resources"}, {"waiting", "shared resources, wait"},
			} {
				for _, jobs := range []int{20, 200} {
					b.Run(fmt.Sprintf("%d jobs/%s", jobs, row.name), func(b *testing.B) {
						cost.Compare(b, jobs, w.does("plain", jobs), w.does(row.kind, jobs))
					})
				}
			}
		})
	}
}
