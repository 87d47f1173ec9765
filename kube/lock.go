package kube

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"
)

// ErrNotLeader means that work was refused locally, because this replica does not hold the lease. If it did before,
// the error also matches the reason, such as [lease.ErrLeaseLost] or [fence.ErrFenced].
var ErrNotLeader = errors.New("this replica is not the leader")

// Lock is a [resourcelock.Interface] that holds a Highwater lease, whose TTL is the elector's LeaseDuration. It
// serves one elector at a time. The methods of that interface are for the elector, and the others are safe for
// concurrent use.
//
// A standby waits in the lease's queue instead of polling, so it does not learn who leads: the elector's OnNewLeader
// reports only this replica. Coordinated leader election is not supported.
type Lock struct {
	config Config
	client *client.Client

	held    atomic.Pointer[client.Held] // the latest leadership, which may have ended
	leading atomic.Bool                 // the elector believes that it leads

	// Only the elector uses these.
	end         context.CancelCauseFunc // ends the latest leadership
	unreachable bool                    // Highwater did not confirm the latest renewal

	mu     sync.Mutex
	guards []*guard // one for each call of Wrap
}

var _ resourcelock.Interface = (*Lock)(nil)

// NewLock returns a lock without connecting. It fails if config is invalid.
func NewLock(config Config) (*Lock, error) {
	config, err := config.resolve()
	if err != nil {
		return nil, err
	}
	c, err := client.New(config.Client)
	if err != nil {
		return nil, fmt.Errorf("kube: invalid Client: %w", err)
	}
	return &Lock{config: config, client: c}, nil
}

// Close closes the connections to Highwater. A lease that the elector has not released expires. A program that exits
// when its elector stops need not call Close.
func (l *Lock) Close() error { return l.client.Close() }

// leadership returns the lease if it is live.
func (l *Lock) leadership() (*client.Held, error) {
	held := l.held.Load()
	if held == nil {
		return nil, ErrNotLeader
	}
	// Err reads the clock, so it is right even just after a pause.
	if ctx := held.Context(); ctx.Err() != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotLeader, context.Cause(ctx))
	}
	return held, nil
}

// Get reports the lock as free unless this replica leads, so that the elector calls Update, where Highwater decides.
// During a migration it returns the previous lock's record, and the elector first waits for that to expire.
func (l *Lock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	if previous := l.config.MigrateFrom; previous != nil {
		return previous.Get(ctx)
	}
	var record resourcelock.LeaderElectionRecord
	if _, err := l.leadership(); err == nil {
		record.HolderIdentity = l.Identity()
	}
	// The elector adopts the record only if the raw one has changed, which it must when the lease is lost.
	return &record, fmt.Append(nil, l.leading.Load(), record.HolderIdentity), nil
}

// Create is Update for a MigrateFrom lock that does not exist yet.
func (l *Lock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.write(ctx, record, resourcelock.Interface.Create)
}

// Update blocks until a standby is elected, renews the lease of a leader, or releases the lease if record names no
// holder.
func (l *Lock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.write(ctx, record, resourcelock.Interface.Update)
}

// lockMethod is the Create or Update method of a lock.
type lockMethod func(resourcelock.Interface, context.Context, resourcelock.LeaderElectionRecord) error

func (l *Lock) write(ctx context.Context, record resourcelock.LeaderElectionRecord, method lockMethod) error {
	switch {
	case record.HolderIdentity == "":
		var err error
		if held := l.held.Load(); held != nil {
			if l.unreachable {
				held.Detach() // the elector stops its work only after this call, so it must not wait for Highwater
			}
			err = held.Close()
		}
		return errors.Join(err, l.writePrevious(ctx, record, method))
	case !l.leading.Load():
		return l.acquire(ctx, record, method)
	}
	// A lost lease is not acquired again until the elector has stopped: its work would continue with a new token.
	if err := l.renew(ctx); err != nil {
		return err
	}
	return l.writePrevious(ctx, record, method)
}

// renew asks Highwater, although the lease is also renewed in the background. The elector counts RenewDeadline from
// its first failure, so it stops before a successor starts only if each success is followed by a full TTL.
func (l *Lock) renew(ctx context.Context) error {
	held, err := l.leadership()
	if err != nil {
		return err
	}
	_, err = l.client.Renew(ctx, lease.RenewRequest{Resource: l.config.Resource, Token: held.Token(), TTL: held.Lease().TTL})
	if errors.Is(err, lease.ErrLeaseLost) {
		l.end(err)
	}
	if !errors.Is(ctx.Err(), context.Canceled) { // a shutdown interrupts a renewal
		l.unreachable = err != nil
	}
	return err
}

func (l *Lock) writePrevious(ctx context.Context, record resourcelock.LeaderElectionRecord, method lockMethod) error {
	if l.config.MigrateFrom == nil {
		return nil
	}
	record.RenewTime = metav1.Now() // the elector set it before the wait in the queue
	return method(l.config.MigrateFrom, ctx, record)
}

// acquire waits in the lease's queue. Polling would delay a handover by up to 2.2 retry periods.
func (l *Lock) acquire(ctx context.Context, record resourcelock.LeaderElectionRecord, method lockMethod) error {
	ttl := time.Duration(record.LeaseDurationSeconds) * time.Second
	if ttl < lease.MinTTL || ttl > lease.MaxTTL {
		return fmt.Errorf("LeaseDuration must be from %v to %v", lease.MinTTL, lease.MaxTTL)
	}
	// The elector cancels ctx as soon as it is elected, so ctx may end only the wait.
	holding, end := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { end(nil) })
	defer stop()
	held, err := l.client.Hold(holding, lease.AcquireRequest{
		Resource: l.config.Resource, Holder: l.Identity(), TTL: ttl, Wait: client.WaitForever,
		Seal: fence.SealFunc(func(sealing context.Context) error {
			// The lease is being renewed, so only a timeout frees it from a replica whose API server hangs.
			sealing, cancel := context.WithTimeout(sealing, ttl)
			defer cancel()
			err := l.takeOver(sealing, record, method)
			method = resourcelock.Interface.Update // Hold may call again
			return err
		}),
	})
	if err != nil {
		end(nil)
		return err
	}
	if !stop() {
		return errors.Join(ctx.Err(), held.Close())
	}
	l.end, l.unreachable = end, false
	l.held.Store(held)
	l.leading.Store(true)
	return nil
}

// takeOver runs between the grant of the lease and the start of the leader's work.
func (l *Lock) takeOver(ctx context.Context, record resourcelock.LeaderElectionRecord, method lockMethod) error {
	// The previous lock comes first: a seal would fence a rightful leader of the previous version.
	if err := l.writePrevious(ctx, record, method); err != nil {
		return err
	}
	if err := l.seal(ctx); err != nil {
		free := resourcelock.LeaderElectionRecord{LeaseDurationSeconds: 1, LeaderTransitions: record.LeaderTransitions}
		return errors.Join(err, l.writePrevious(ctx, free, resourcelock.Interface.Update))
	}
	// The elector counts the previous lock's duration from the end of this call.
	return l.writePrevious(ctx, record, resourcelock.Interface.Update)
}

// seal presents the token of ctx to every guard. It does not wait for Kubernetes clusters after the first: an outage
// of one must not prevent the failover to another.
func (l *Lock) seal(ctx context.Context) error {
	l.mu.Lock()
	guards := slices.Clone(l.guards)
	l.mu.Unlock()
	token, _ := l.tokenOf(ctx)
	if len(guards) > 0 {
		if _, err := guards[0].sealShared(ctx, token); err != nil {
			return err
		}
		for _, g := range guards[1:] {
			go func() {
				if _, err := g.sealShared(context.WithoutCancel(ctx), token); err != nil {
					klog.FromContext(ctx).Error(err, "Cannot seal a cluster; the next write to it will try again")
				}
			}()
		}
	}
	if l.config.Seal != nil {
		return l.config.Seal.Seal(ctx)
	}
	return nil
}

// RecordEvent ends the leadership when the elector stops. No other call tells a lock so, unless ReleaseOnCancel is set.
func (l *Lock) RecordEvent(event string) {
	if event == "stopped leading" && l.leading.Swap(false) {
		l.held.Load().Detach()
	}
	if previous := l.config.MigrateFrom; previous != nil {
		previous.RecordEvent(event)
	}
}

// Identity returns the name of this replica.
func (l *Lock) Identity() string { return l.config.Identity }

// Describe returns the name of the Highwater lease.
func (l *Lock) Describe() string { return l.config.Resource }
