package scenarios

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// The timeouts are longer than the test's patience, so only closing can end the calls.
func TestClosingDuringAnOutageEndsCallsAndConnections(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 1)
	var all workers
	var networks []*relay
	for _, l := range languages(t) {
		queue, network := l.name+"/queue", startRelay(t, c.Addr(0))
		c.take(queue, time.Hour)
		j := job{Tasks: slices.Repeat([]string{queue}, 40), WaitMS: -1, TimeoutMS: time.Hour.Milliseconds()}
		all, networks = append(all, l.start(t, j, endpoints(network.url))), append(networks, network)
	}
	for i, w := range all.expect("held") {
		c.awaitWaiters(w.name+"/queue", 32)
		networks[i].silent.Store(true)
	}
	all.signal(syscall.SIGUSR2)
	for i, w := range all.expect("closed") {
		testkit.Until(t, w.name+" to disconnect", func() bool { return networks[i].connections() == 0 })
		w.stdin.Close()
		must(t, w.Wait())
	}
}
