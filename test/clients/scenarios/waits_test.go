package scenarios

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestStandbyThatMissesItsTurnQueuesAgain(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 1)
	network := startRelay(t, c.Addr(0))
	var paused, cutOff workers
	for _, l := range languages(t) {
		standby := func(kind string, waitMS int64, env string) *worker {
			l := language{l.name + "/" + kind, l.command}
			c.take(l.name, time.Hour)
			return l.start(t, job{TTLMS: ttl.Milliseconds(), WaitMS: waitMS}, env)
		}
		paused = append(paused, standby("paused", -1, c.via(0)))
		cutOff = append(cutOff, standby("cut-off", time.Hour.Milliseconds(), endpoints(network.url)))
	}
	all := slices.Concat(paused, cutOff)
	for _, w := range all {
		c.awaitWaiters(w.name, 1)
	}

	paused.pause()
	network.cutOff()
	for _, w := range all {
		c.revoke(w.name)
	}
	for _, w := range all {
		c.take(w.name, time.Hour) // once the standby's grant has ended
	}
	paused.signal(syscall.SIGCONT)
	network.down.Store(false)

	for _, w := range all {
		c.awaitWaiters(w.name, 1)
		c.revoke(w.name)
		c.finish(workers{w}.expect("held")) // at once: on a busy machine, the others can take longer than its TTL
	}
}

func TestManyWaitsForOneNameStarveNoOtherProcess(t *testing.T) {
	takesSeconds(t)
	const tasks, atCluster = 70, 32
	c := startCluster(t, 1)
	for _, l := range languages(t) {
		c.take(l.name, time.Hour)
		w := l.start(t, job{Resources: []string{}, Tasks: slices.Repeat([]string{l.name}, tasks), WaitMS: -1}, c.via(0))
		c.awaitWaiters(l.name, atCluster)
		rival := make(chan error)
		go func() {
			r := lease.AcquireRequest{Resource: l.name, Holder: "rival", TTL: time.Hour, Wait: patience}
			_, err := c.admin.Acquire(t.Context(), r)
			rival <- err
		}()
		c.awaitWaiters(l.name, atCluster+1)

		c.revoke(l.name)
		must(t, <-rival)
		w.expectTasks(atCluster)
		c.awaitWaiters(l.name, atCluster) // later tasks have queued behind the rival
		c.revoke(l.name)
		w.expectTasks(tasks - atCluster)
		w.finish()
	}
}

func TestWaitsForMoreNamesThanFilesCostNoLease(t *testing.T) {
	takesSeconds(t)
	c := startCluster(t, 1)
	// On a busy machine, so many requests delay each turn of Node.js's event loop by seconds.
	j := job{TTLMS: 40_000, WaitMS: -1}
	var blockers lease.BatchRequest
	for i := range 300 {
		r := lease.AcquireRequest{Resource: fmt.Sprint("taken/", i), Holder: "test", TTL: time.Hour}
		j.Tasks = append(j.Tasks, r.Resource)
		blockers.Operations = append(blockers.Operations, lease.Operation{Acquire: &r})
	}
	_, err := c.admin.Batch(t.Context(), blockers)
	must(t, err)
	for _, l := range languages(t) {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			c, j := &cluster{c.Cluster, t, c.admin}, j
			j.Tasks = append(slices.Clone(j.Tasks), l.name+"/free")
			w := l.after("ulimit -n 256").start(t, j, c.via(0))
			w.expect("held")
			if line := w.expect("task"); line != "300" {
				t.Fatalf("task %s finished instead of the one whose name is free", line)
			}
			least := time.Hour
			testkit.Until(t, "a renewal", func() bool {
				held, err := c.admin.Get(t.Context(), l.name)
				must(t, err)
				least = min(least, held.Remaining)
				return held.Remaining > least+time.Second
			})
		})
	}
}
