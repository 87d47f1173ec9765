package load

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// Task is work that, unlike a [Run], continues through failures until ctx ends. It reports each result.
type Task func(ctx context.Context, report func(Result)) error

// Result is the outcome of a call, or the fate of a lease.
type Result string

// The results.
const (
	OK      Result = "ok"
	Refused Result = "refused" // not applied
	Unknown Result = "unknown"
	Lost    Result = "lost"
)

// callTimeout is that of [Steady].
const callTimeout = 4 * time.Second

func resultOf(err error) Result {
	if err == nil {
		return OK
	}
	if e, ok := errors.AsType[*lease.Error](err); ok && e.Code != lease.CodeOutcomeUnknown {
		return Refused
	}
	return Unknown
}

// Sleep reports whether d passed before ctx ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Steady starts rate sequence calls a second, however many are in progress.
func Steady(c Client, rate int) Task {
	return func(ctx context.Context, report func(Result)) error {
		name := newName()
		for due := time.Now(); Sleep(ctx, time.Until(due)); due = due.Add(time.Second / time.Duration(rate)) {
			go func() {
				ctx, cancel := context.WithTimeout(ctx, callTimeout)
				defer cancel()
				_, err := c.Next(ctx, name)
				if err == nil {
					err = ctx.Err() // ZooKeeper's client has no timeout
				}
				report(resultOf(err))
			}()
		}
		return nil
	}
}

// Holders keeps n leases with the default TTL on one client. It reports OK for each grant, and then only losses.
func Holders(endpoints []string, n int) Task {
	return func(ctx context.Context, report func(Result)) error {
		c, err := client.New(client.Config{Endpoints: endpoints})
		if err != nil {
			return err
		}
		defer c.Close()
		var group errgroup.Group
		group.SetLimit(16)
		for range n {
			group.Go(func() error {
				held, err := c.Hold(ctx, lease.AcquireRequest{Resource: newName(), Holder: "compare"})
				if err == nil {
					report(OK)
					context.AfterFunc(held.Context(), func() { report(Lost) })
				}
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	}
}

// Cyclers has n clients each hold a lease, release it and pause for a second. With a wait, they contend for one name.
// It reports both calls, but OK for any release, because other clients do not return its error.
func Cyclers(endpoints []string, n int, wait time.Duration) Task {
	return func(ctx context.Context, report func(Result)) error {
		var all sync.WaitGroup
		contended := newName()
		for i := range n {
			c, err := client.New(client.Config{Endpoints: endpoints})
			if err != nil {
				return err
			}
			all.Go(func() {
				defer c.Close()
				for pause := time.Duration(i) * time.Second / time.Duration(n); Sleep(ctx, pause); pause = time.Second {
					r := lease.AcquireRequest{Resource: contended, Holder: "compare", Wait: wait}
					if wait == 0 {
						r.Resource = newName()
					}
					held, err := c.Hold(ctx, r)
					report(resultOf(err))
					if err == nil {
						_ = held.Close()
						report(OK)
					}
				}
			})
		}
		all.Wait()
		return nil
	}
}
