// Package load runs the same work against any coordination service, and checks the tokens that it returns.
package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
)

// Lease is a held lease.
type Lease struct {
	Name  string // the service's own name for it
	Token int64
}

// Client is a connection to a service.
type Client interface {
	// Acquire fails if the lease is held.
	Acquire(ctx context.Context, name string) (Lease, error)
	// Wait queues until the lease is granted.
	Wait(ctx context.Context, name string) (Lease, error)
	// Renew returns [errors.ErrUnsupported] if the service has no such request.
	Renew(ctx context.Context, l Lease) error
	Release(ctx context.Context, l Lease) error
	Next(ctx context.Context, sequence string) (int64, error)
	Close()
}

// Workload is what each worker does until its run stops.
type Workload func(ctx context.Context, r *Run, c Client) error

// Cycle acquires and releases leases that no other worker uses.
func Cycle(ctx context.Context, r *Run, c Client) error {
	names := make([]string, 8)
	for i := range names {
		names[i] = newName()
	}
	return r.repeat(func(i int) error {
		floor := r.highest.Load()
		l, err := c.Acquire(ctx, names[i%len(names)])
		if err != nil {
			return err
		}
		return errors.Join(r.highest.observe(l.Token, floor), c.Release(ctx, l))
	})
}

// Sequence takes values from one sequence that all workers share.
func Sequence(ctx context.Context, r *Run, c Client) error {
	return r.repeat(func(int) error {
		floor := r.highest.Load()
		value, err := c.Next(ctx, r.name)
		if err != nil {
			return err
		}
		return r.highest.observe(value, floor)
	})
}

// Renew renews one lease per worker.
func Renew(ctx context.Context, r *Run, c Client) error { return renewWith(ctx, r, c, c.Renew) }

// streamer is a Client that can also renew on a long-lived stream.
type streamer interface {
	RenewOnStream(ctx context.Context, l Lease) error
}

// RenewOnStream is like [Renew], but uses a stream if the client has one.
func RenewOnStream(ctx context.Context, r *Run, c Client) error {
	if s, ok := c.(streamer); ok {
		return renewWith(ctx, r, c, s.RenewOnStream)
	}
	return Renew(ctx, r, c)
}

func renewWith(ctx context.Context, r *Run, c Client, renew func(context.Context, Lease) error) error {
	l, err := c.Acquire(ctx, newName())
	if err != nil {
		return err
	}
	return errors.Join(r.repeat(func(int) error { return renew(ctx, l) }), c.Release(ctx, l))
}

// Handover queues for one lease that all workers share, and releases it at once.
func Handover(ctx context.Context, r *Run, c Client) error {
	return r.repeat(func(int) error {
		l, err := c.Wait(ctx, r.name)
		if err != nil {
			return err
		}
		return errors.Join(r.highest.observe(l.Token, r.highest.Load()), c.Release(ctx, l))
	})
}

func newName() string { return fmt.Sprintf("load-%016x", rand.Uint64()) }

// mark is the highest token that any worker has received.
type mark struct{ atomic.Int64 }

// observe records a token, which must exceed floor: the mark at some time before the token was issued.
func (m *mark) observe(token, floor int64) error {
	for {
		highest := m.Load()
		if token <= floor || token == highest {
			return fmt.Errorf("token did not increase: %d after %d", token, highest)
		}
		if token < highest || m.CompareAndSwap(highest, token) {
			return nil
		}
	}
}
