package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// ErrNotLeader means that work was refused locally, because this replica does not hold the lease. If the replica held
// the lease before, the error also matches the reason, such as [lease.ErrLeaseLost] or [fence.ErrFenced].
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

	term    atomic.Pointer[term] // the latest leadership, which may have ended
	leading atomic.Bool          // the elector believes that it leads
	failing bool                 // the latest renewal failed; not atomic, because only the elector's calls use it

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
func (l *Lock) Close() error {
	if term := l.term.Load(); term != nil {
		term.end(client.ErrClosed)
	}
	return l.client.Close()
}

// leadership returns this replica's latest period as the leader. It also returns an error if that period has ended, or
// if the replica has never led.
func (l *Lock) leadership() (*term, error) {
	term := l.term.Load()
	if term == nil {
		return nil, ErrNotLeader
	}
	return term, term.err()
}

// Get reports the lock as free unless this replica leads. A standby's elector therefore always calls Update, which
// waits for the Highwater lease. With MigrateFrom, Get returns that lock's record instead, so the elector first waits
// until that lock is free.
func (l *Lock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	if previous := l.config.MigrateFrom; previous != nil {
		return previous.Get(ctx)
	}
	var record resourcelock.LeaderElectionRecord
	if _, err := l.leadership(); err == nil {
		record.HolderIdentity = l.Identity()
	}
	// The elector ignores the record unless the raw bytes differ from those of the previous call. So build the bytes
	// from state that changes when the lease is lost.
	return &record, fmt.Append(nil, l.leading.Load(), record.HolderIdentity), nil
}

// Create works like [Lock.Update]. The elector calls it if the lock in Config.MigrateFrom does not exist yet, and
// Create then creates that lock.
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
		return errors.Join(l.release(ctx), l.writePrevious(ctx, record, method))
	case !l.leading.Load():
		return l.acquire(ctx, record, method)
	}
	// The elector believes that it leads, so only renew. Do not acquire a lost lease again until the elector has
	// stopped, or the old leadership's work would continue with a new token.
	if err := l.renew(ctx); err != nil {
		return err
	}
	return l.writePrevious(ctx, record, method)
}

// renew extends the lease if the leader can still reach Kubernetes. It checks Kubernetes first, so that a full TTL is
// left when it returns. The elector relies on that: it keeps leading for RenewDeadline after its next failure, and must
// have stopped before the lease expires.
func (l *Lock) renew(ctx context.Context) (err error) {
	term, err := l.leadership()
	if err != nil {
		return err
	}
	defer func() {
		if !errors.Is(ctx.Err(), context.Canceled) { // a renewal that a shutdown interrupts is no failure
			l.failing = err != nil
		}
	}()
	if err := l.ping(ctx, term.TTL); err != nil {
		return err
	}
	grant, err := l.client.Renew(ctx, lease.RenewRequest{Resource: term.Resource, Token: term.Token, TTL: term.TTL})
	// Highwater does not know the token if it was restored or rebuilt. Treat that as the loss of the lease.
	if errors.Is(err, lease.ErrTokenUnknown) {
		err = &lease.Error{Code: lease.CodeLeaseLost, Detail: err.Error()}
	}
	if errors.Is(err, lease.ErrLeaseLost) {
		term.end(err)
	}
	if err = cmp.Or(err, term.err()); err == nil {
		term.extend(grant.Deadline)
	}
	return err
}

// release ends the leadership, and releases the lease. If the last renewal failed, it lets the lease expire instead.
// The elector stops its work only after this call returns, so the call must not wait for an unreachable Highwater, or
// let a successor start while that work still runs.
func (l *Lock) release(ctx context.Context) error {
	term, _ := l.leadership()
	if term == nil {
		return nil
	}
	term.end(client.ErrClosed)
	if l.failing {
		return nil
	}
	err := l.client.Release(context.WithoutCancel(ctx), lease.ReleaseRequest{Resource: term.Resource, Token: term.Token})
	if errors.Is(err, lease.ErrLeaseLost) {
		return nil
	}
	return err
}

// ping fails if the replica cannot reach the API server of the first Kubernetes cluster that was passed to Wrap.
func (l *Lock) ping(ctx context.Context, ttl time.Duration) error {
	guards := l.wrapped()
	if len(guards) == 0 {
		return nil
	}
	timeout := ttl / 3
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2) // leaves time for another attempt within RenewDeadline
	}
	ctx, cancel := context.WithTimeout(ctx, max(timeout, time.Second))
	defer cancel()
	if err := guards[0].ping(ctx); err != nil {
		return fmt.Errorf("cannot reach Kubernetes at %s: %w", guards[0].config.Host, err)
	}
	return nil
}

func (l *Lock) wrapped() []*guard {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.guards)
}

func (l *Lock) writePrevious(ctx context.Context, record resourcelock.LeaderElectionRecord, method lockMethod) error {
	if l.config.MigrateFrom == nil {
		return nil
	}
	record.RenewTime = metav1.Now() // the elector set this time before the wait for the lease, which can be long
	return method(l.config.MigrateFrom, ctx, record)
}

// RecordEvent ends the leadership when the elector stops. Unless ReleaseOnCancel is set, this is the only call that
// tells the lock that the elector has stopped.
func (l *Lock) RecordEvent(event string) {
	if event == "stopped leading" && l.leading.Swap(false) {
		// End the leadership. If its lease has already expired, l.leadership ends it first, so that the reported cause
		// is the expiry and not ErrClosed.
		term, _ := l.leadership()
		term.end(client.ErrClosed)
	}
	if previous := l.config.MigrateFrom; previous != nil {
		previous.RecordEvent(event)
	}
}

// Identity returns the name of this replica.
func (l *Lock) Identity() string { return l.config.Identity }

// Describe returns the name of the Highwater lease.
func (l *Lock) Describe() string { return l.config.Resource }
