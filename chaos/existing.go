//go:build unix

package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// existing is a cluster that the chaos run did not start. Its client makes the checks before the run, watches the
// cluster's health, and cleans up. Those requests are not recorded in the history.
type existing struct {
	client *client.Client
	prefix string
	// leases and sessions report whether the run creates leases and sessions, respectively.
	leases, sessions bool
	// sequences has the names of the sequences that the run may have created.
	sequences []string
	// unhealthy is the number of members that were not healthy voters before the first fault, or -1 if the cluster's
	// status is not available. The cluster counts as recovered from a fault once no more than that many are unhealthy.
	unhealthy int
	sent      int
}

// requestTime is how long the client of an existing cluster retries a request.
const requestTime = 10 * time.Second

func connect(load Load) (*existing, error) {
	c, err := client.New(client.Config{
		Endpoints: load.Endpoints(), APIKey: load.APIKey, TLS: load.TLS, RetryFor: requestTime, DisableBatching: true,
	})
	return &existing{client: c, prefix: load.Prefix}, err
}

// request returns an acquire of a resource that nothing else uses.
func (e *existing) request() lease.AcquireRequest {
	e.sent++
	name := fmt.Sprintf("%sprobe/%d", e.prefix, e.sent)
	return lease.AcquireRequest{Resource: name, Holder: name, TTL: holdTTL}
}

// acquireAndRelease returns an error unless the cluster grants the request.
func (e *existing) acquireAndRelease(ctx context.Context, r lease.AcquireRequest) error {
	grant, err := e.client.Acquire(ctx, r)
	if err == nil {
		err = e.client.Release(ctx, lease.ReleaseRequest{Resource: r.Resource, Token: grant.Token})
	}
	return unlessEnded(err)
}

// unlessEnded drops an error that says only that a lease or session no longer exists.
func unlessEnded(err error) error {
	for _, ended := range []error{lease.ErrLeaseLost, lease.ErrSessionLost, lease.ErrNotHeld, lease.ErrTokenUnknown} {
		if errors.Is(err, ended) {
			return nil
		}
	}
	return err
}

// unhealthyMembers describes the members that have not been heard from as healthy voters since the given time. The time
// is needed because the cluster still lists a node as healthy just after it was killed.
func (e *existing) unhealthyMembers(ctx context.Context, since time.Time) (members []string, err error) {
	elapsed := time.Since(since).Milliseconds()
	status, err := e.client.Cluster(ctx)
	for _, n := range status.Nodes {
		switch {
		case !n.Healthy:
			members = append(members, fmt.Sprintf("%s is not healthy: %s", n.ID, n.Reason))
		case n.Role == "nonvoter":
			members = append(members, n.ID+" is not a voter")
		case n.LastContactMS != nil && *n.LastContactMS > elapsed:
			members = append(members, n.ID+" has not responded")
		}
	}
	return members, err
}

// awaitRecovery waits until the cluster is as healthy as before the first fault, and grants leases. Until then, another
// fault could cost the quorum. If ctx ends first, it returns what is missing.
func (e *existing) awaitRecovery(ctx context.Context) error {
	var missing error
	for since := time.Now(); ; pause(ctx, 100*time.Millisecond) {
		err := e.recovered(ctx, since)
		if err == nil {
			return nil
		}
		if missing == nil || ctx.Err() == nil {
			missing = err
		}
		if ctx.Err() != nil {
			return missing
		}
	}
}

func (e *existing) recovered(ctx context.Context, since time.Time) error {
	if e.unhealthy >= 0 {
		members, err := e.unhealthyMembers(ctx, since)
		if err != nil {
			return err
		}
		if len(members) > e.unhealthy {
			return errors.New(members[0])
		}
	}
	if !e.leases {
		return nil
	}
	return e.acquireAndRelease(ctx, e.request())
}

// anyLoopback reports whether one of the endpoints is on this machine.
func anyLoopback(endpoints []string) bool {
	return slices.ContainsFunc(endpoints, func(endpoint string) bool {
		u, err := url.Parse(endpoint)
		return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
	})
}
