package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"
)

// checkInterval is how often a standby checks that it can reach Kubernetes and Highwater.
const checkInterval = 2 * time.Second

// acquire blocks until this replica has the lease and has sealed the guards. It waits in the lease's queue, because
// polling would delay a handover by up to 2.2 of the elector's retry periods.
func (l *Lock) acquire(ctx context.Context, record resourcelock.LeaderElectionRecord, method lockMethod) error {
	ttl := time.Duration(record.LeaseDurationSeconds) * time.Second
	if ttl < lease.MinTTL || ttl > lease.MaxTTL {
		return fmt.Errorf("LeaseDuration must be from %v to %v", lease.MinTTL, lease.MaxTTL)
	}
	if err := l.ping(ctx, ttl); err != nil {
		return err
	}
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	go func() { leave(l.monitor(ctx, ttl)) }()
	held, err := l.client.Hold(ctx, lease.AcquireRequest{
		Resource: l.config.Resource, Holder: l.Identity(), TTL: ttl, Wait: client.WaitForever,
		Seal: fence.SealFunc(func(sealing context.Context) error {
			// Limit the takeover to one TTL. The lease is being renewed, so a replica whose API server hangs would
			// otherwise keep it forever.
			sealing, cancel := context.WithTimeout(sealing, ttl)
			defer cancel()
			err := l.takeOver(sealing, record, method)
			// The first attempt may have created the MigrateFrom lock, so update that lock if Hold calls this function
			// again.
			method = resourcelock.Interface.Update
			return err
		}),
	})
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if cause := context.Cause(held.Context()); cause != nil {
		return errors.Join(cause, held.Close())
	}
	l.failing = false
	l.term.Store(startTerm(held))
	l.leading.Store(true)
	return nil
}

// monitor runs while a standby waits for the lease. It returns an error if the replica cannot reach Kubernetes, so that
// a replica that could not work leaves the queue. It only logs an outage of Highwater, because the wait survives that
// and keeps its position in the queue.
func (l *Lock) monitor(ctx context.Context, ttl time.Duration) error {
	for sleep(ctx, checkInterval) {
		if err := l.ping(ctx, ttl); err != nil {
			return err
		}
		reading, cancel := context.WithTimeout(ctx, checkInterval)
		_, err := l.client.Get(reading, l.config.Resource)
		cancel()
		if err != nil && !errors.Is(err, lease.ErrNotHeld) && ctx.Err() == nil {
			klog.FromContext(ctx).Error(err, "Cannot reach Highwater", "lock", l.Describe())
		}
	}
	return nil
}

// sleep reports whether d passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// takeOver acquires the MigrateFrom lock, if there is one, and seals the guards. It runs between the grant of the lease
// and the start of the leader's work.
func (l *Lock) takeOver(ctx context.Context, record resourcelock.LeaderElectionRecord, method lockMethod) error {
	// Take the MigrateFrom lock before sealing. A replica of the controller's previous version may still hold that
	// lock, and a seal would make the guards reject its writes.
	if err := l.writePrevious(ctx, record, method); err != nil {
		return err
	}
	if err := l.seal(ctx); err != nil {
		free := resourcelock.LeaderElectionRecord{LeaseDurationSeconds: 1, LeaderTransitions: record.LeaderTransitions}
		return errors.Join(err, l.writePrevious(ctx, free, resourcelock.Interface.Update))
	}
	// Renew the MigrateFrom lock, because sealing has taken time, and the elector assumes that the lock lasts for a
	// full LeaseDuration after this call returns.
	return l.writePrevious(ctx, record, resourcelock.Interface.Update)
}

// seal presents the token of ctx to every guard. It does not wait for Kubernetes clusters after the first: an outage of
// one cluster must not prevent the failover to another.
func (l *Lock) seal(ctx context.Context) error {
	sealOther := func() error {
		if l.config.Seal == nil {
			return nil
		}
		return l.config.Seal.Seal(ctx)
	}
	guards := l.wrapped()
	if len(guards) == 0 || l.config.Unguarded {
		return sealOther()
	}
	// Raise the guard's shared mark, which applies to all objects, only after everything else that can fail. From then
	// on, the guard rejects the writes of the controller's previous version, which has no token.
	token, _ := l.tokenOf(ctx)
	c, err := guards[0].verify(ctx, token)
	if err != nil {
		return err
	}
	if err := sealOther(); err != nil {
		return err
	}
	if err := guards[0].raise(ctx, c); err != nil {
		return err
	}
	for _, g := range guards[1:] {
		go func() {
			if _, err := g.sealShared(context.WithoutCancel(ctx), token); err != nil {
				klog.FromContext(ctx).Error(err, "Cannot seal a cluster; the next write to it will try again")
			}
		}()
	}
	return nil
}
