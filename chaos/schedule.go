//go:build unix

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/lease"
)

// injectFaults injects faults until faultCtx is done. It shuffles the kinds, so that each occurs once before any
// repeats, and sometimes overlaps two.
func (r *run) injectFaults() {
	kinds := r.selectedFaults()
	random := rand.New(rand.NewPCG(r.Seed, 1<<32))
	var left []fault
	for n := uint64(1); r.faultCtx.Err() == nil; n++ {
		pause(r.faultCtx, time.Duration(random.IntN(800))*time.Millisecond)
		if len(r.Tolerate) > 0 {
			// Keep the faults apart. The checker accepts the loss of a lease if two faults overlap the last two thirds
			// of its TTL. Without this pause, a fault that wrongly ends a lease could therefore go unreported.
			pause(r.faultCtx, holdTTL*2/3)
		}
		if len(kinds) == 0 || r.faultCtx.Err() != nil {
			continue
		}
		if len(left) == 0 {
			for _, i := range random.Perm(len(kinds)) {
				left = append(left, kinds[i])
			}
		}
		together := left[:1]
		if random.IntN(4) == 0 && len(left) > 1 && left[1].target != left[0].target &&
			!left[0].alone && !left[1].alone {
			together = left[:2]
		}
		left = left[len(together):]
		var all sync.WaitGroup
		done := make([]Record, len(together))
		for i, f := range together {
			e := episode{injector: r.injector, random: rand.New(rand.NewPCG(r.Seed, 1<<32|2*n+uint64(i)))}
			e.long = n%3 == 0 && len(together) == 1 && f.tolerated
			all.Go(func() { done[i] = r.inject(f, e) })
		}
		all.Wait()
		after := ""
		r.unrecovered = !r.awaitRecovery(together[0])
		for _, record := range done {
			record.RecoveryMs = (r.history.Now() - record.Return) / int64(time.Millisecond)
			if !r.unrecovered {
				after = fmt.Sprintf("; recovered in %d ms", record.RecoveryMs)
			}
			r.history.Add(record)
			at := time.Duration(record.Invoke).Seconds()
			r.Note(fmt.Sprintf("%6.1fs %s%s", at, strings.TrimSuffix(record.Name+": "+record.Detail, ": "), after))
		}
	}
}

// selectedFaults returns the faults that are both requested and available.
func (r *run) selectedFaults() (some []fault) {
	if r.injector == nil {
		for i, command := range slices.Concat(r.Commands, r.Tolerate) {
			some = append(some, commandFault(r.repairCtx, filepath.Join(r.Dir, "commands"), command, i >= len(r.Commands)))
		}
		return some
	}
	for _, f := range faults {
		wanted := len(r.Faults) == 0 || slices.Contains(r.Faults, f.kind)
		if wanted && (f.available == nil || f.available(launcher.ConfigOf(r.injector.cluster))) {
			some = append(some, f)
		}
	}
	return some
}

// inject injects and repairs one fault, and returns its record.
func (r *run) inject(f fault, e episode) Record {
	record := Record{Client: "faults", Op: OpFault, Name: f.kind, Invoke: r.history.Now(), Outcome: OK}
	finished := r.noteOvertime(fmt.Sprintf("waiting up to %v for %q to finish", commandTime, f.kind))
	detail, err := f.inject(e, r.faultCtx)
	finished()
	record.Return, record.Detail = r.history.Now(), detail
	record.Tolerated = err == nil && f.tolerated
	if err != nil {
		// A fault that fails is recorded, and is no error: some faults fail without a leader, or at the end of the run.
		record.Outcome, record.Detail = Unknown, strings.TrimPrefix(fmt.Sprintf("%s: %v", detail, err), ": ")
	}
	if errors.Is(err, errCutShort) {
		r.violated("recovery", fmt.Sprintf("%q was cut short, and may not have repaired its fault: %v", f.kind, err))
	} else if err != nil && r.existing != nil {
		r.warn(fmt.Sprintf("%q failed, and may not have repaired its fault: %v", f.kind, err))
	}
	return record
}

// noteOvertime sends the progress message why if Config.Duration passes before finished is called, to explain why the
// run has not ended. It does nothing if the run has started its own cluster.
func (r *run) noteOvertime(why string) (finished func()) {
	if r.existing == nil {
		return func() {}
	}
	noted := make(chan struct{})
	stop := context.AfterFunc(r.faultCtx, func() {
		r.Note(why)
		close(noted)
	})
	return func() {
		if !stop() {
			<-noted // wait until the message is sent, because calls of Config.Note must not overlap
		}
	}
}

// returnTime is the least time that a node gets to become healthy after a fault command has exited. It applies if the
// run has commands that must cost no holder its lease (Config.Tolerate). Such a command may leave the node's restart to
// a supervisor, such as systemd.
const returnTime = time.Minute

// awaitRecovery waits until the cluster is healthy after a fault, and reports whether it is.
func (r *run) awaitRecovery(f fault) bool {
	if r.existing == nil {
		return r.awaitOwnCluster()
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(r.faultCtx))
	defer stop()
	go func() {
		defer stop()
		if len(r.Tolerate) == 0 {
			pause(ctx, 2*repairTime)
			return
		}
		pause(ctx, returnTime)
		// The cluster has had returnTime to recover, but keep waiting until Config.Duration has passed. Giving up
		// earlier would gain nothing, because the next fault command needs a healthy cluster.
		select {
		case <-r.faultCtx.Done():
		case <-ctx.Done():
		}
	}()
	finished := r.noteOvertime("waiting for the cluster to recover")
	err := r.existing.awaitRecovery(ctx)
	finished()
	if err != nil && f.tolerated {
		r.violated("recovery", fmt.Sprintf("the cluster did not recover from %q: %v", f.kind, err))
	} else if err != nil {
		r.warn(fmt.Sprintf("the run stopped waiting for the cluster to recover from a command: %v", err))
	}
	return err == nil
}

// awaitOwnCluster waits until the cluster that the run has started is healthy after a fault, and reports whether it is.
// If a node has exited by itself, it records that as a violation, which fails the run, and restarts the node.
func (r *run) awaitOwnCluster() bool {
	c := r.injector.cluster
	for i := range c.Size() {
		if p := c.Process(i); !p.Running() {
			r.violated("process", fmt.Sprintf("%s exited unexpectedly with code %d", launcher.NodeID(i), p.ExitCode()))
			if err := c.Start(i); err != nil {
				r.violated("process", err.Error())
			}
		}
	}
	// Give the recovery a timeout of its own. repairCtx, which limits the repair of the last fault, may already have
	// ended.
	ctx, stop := withRunningTimeout(context.WithoutCancel(r.repairCtx), 2*repairTime)
	defer stop()
	if err := launcher.AwaitHealthy(ctx, c); err != nil {
		r.waitFailed(ctx, "recovery", fmt.Sprintf("the cluster did not recover: %v", err))
		return false
	}
	r.awaitGrants(ctx)
	return true
}

// awaitGrants waits until the cluster grants a lease, or ctx is done. A healthy cluster pauses its grants after all
// nodes have restarted, for longer than the time between two faults.
func (r *run) awaitGrants(ctx context.Context) {
	caller := NewCaller("recovery", NewHistory()) // a separate history, so that these requests do not count as the load's progress
	defer caller.Close()
	for ctx.Err() == nil {
		name := namespace + caller.unique()
		if caller.Acquire(ctx, r.injector.cluster.Endpoint(0), name, lease.MinTTL).Outcome == OK {
			return
		}
		pause(ctx, failureDelay)
	}
}
