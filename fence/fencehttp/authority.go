package fencehttp

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/tlserror"
	"github.com/highwater/highwater/lease"
)

// Authority is the cluster that issues the tokens. A *client.Client implements it.
type Authority interface {
	// Get returns the current lease on a resource, or lease.ErrNotHeld. The read must be linearizable. It should retry
	// during a failover, and must return when ctx ends.
	Get(ctx context.Context, resource string) (lease.Lease, error)
}

var errForbidden = &lease.Error{Code: lease.CodeForbidden}

// slowConfirmation is the time after which the cluster's confirmation of a token counts as slow. It is shorter than a
// client's timeout.
//
// After a slow confirmation, the proxy drops a request whose client seems to have disconnected. That client may have
// timed out and sent a newer write, which the delayed request must not overwrite.
const slowConfirmation = 250 * time.Millisecond

// confirm asks the cluster, if the proxy has an authority, and rejects a token that does not hold its resource's lease.
// It changes no mark. Even a token that equals the mark is confirmed: in a restored state directory, the mark can be a
// stale holder's token.
func (p *Proxy) confirm(ctx context.Context, t fence.Token) error {
	if p.leases == nil {
		return nil
	}
	if err := p.gates.Check(t); err != nil { // if the mark already rejects the token, do not ask the cluster
		return err
	}
	// Ask the cluster even if ctx is cancelled. net/http also cancels ctx if the client has only closed its sending
	// side, and still awaits the response.
	began := time.Now()
	holds, err := p.leases.Holds(context.WithoutCancel(ctx), t.Resource, lease.Token(t.Number))
	if holds && ctx.Err() != nil && time.Since(began) > slowConfirmation {
		err = errors.New("it was slow to respond, and the client may have left")
	}
	switch {
	case errors.Is(err, errForbidden) && !p.rules.CanProduce(t.Resource):
		return &lease.Error{Code: lease.CodeForbidden,
			Detail: fmt.Sprintf("no rule of the proxy produces the name %s, and it may not read that lease", t.Resource)}
	case errors.Is(err, errForbidden):
		return &lease.Error{Code: lease.CodeForbidden,
			Detail: fmt.Sprintf("this request needs the lease %s, which the proxy may not read: %v", t.Resource, err)}
	case err != nil:
		return &lease.Error{Code: lease.CodeNoLeader,
			Detail: fmt.Sprintf("the proxy cannot ask the cluster about the lease %s: %v", t.Resource, err)}
	case !holds:
		// Use the code stale-token although no mark rejected the token, because all released clients stop working when
		// they get that code.
		return &lease.Error{Code: lease.CodeStaleToken,
			Detail: fmt.Sprintf("this request needs the lease %s, which token %d does not hold", t.Resource, t.Number)}
	}
	return nil
}

// recheckDelay is the pause between a new proxy's attempts to read leases from the cluster, until one succeeds.
const recheckDelay = 10 * time.Second

// checkAuthority tries to read leases from the cluster when the proxy starts, so that wrong credentials are logged
// before the first write. It repeats a failed attempt, because the cluster may start later, or learn the API key later.
// It logs each change of the result.
func (p *Proxy) checkAuthority(ctx context.Context) {
	for logged := ""; ; {
		err := p.readExamples(ctx)
		level, message := hclog.Warn, "cannot reach the cluster; writes get 503 until it responds"
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			p.logger.Info("the cluster confirms tokens")
			return
		case errors.Is(err, errForbidden):
			// The API key lacks the permission to read one of the resource names that readExamples made up for this
			// test. Log that once and stop checking, because the API key may still cover all names that requests really
			// use.
			p.logger.Error("the proxy's API key needs the permission read for every lease that a rule produces", "error", err)
			return
		case isCredentialError(err):
			level, message = hclog.Error, "the credentials or the CA for the cluster are wrong, so writes get 503"
		}
		if message != logged {
			p.logger.Log(level, message, "error", err)
			logged = message
		}
		select {
		case <-time.After(recheckDelay):
		case <-ctx.Done():
			return
		}
	}
}

// isCredentialError reports whether a read of the cluster failed because of the proxy's API key, certificate or CA.
func isCredentialError(err error) bool {
	return errors.Is(err, &lease.Error{Code: lease.CodeUnauthenticated}) || tlserror.RejectedCertificate(err) != nil
}

// readExamples tests the proxy's access to the cluster. The proxy's rules map requests to resource names. For each rule
// that needs a token, readExamples reads the lease of one name that the rule can produce.
func (p *Proxy) readExamples(ctx context.Context) error {
	for _, rule := range p.rules {
		if rule.Exempt() {
			continue
		}
		if _, err := p.leases.Holds(ctx, rule.Example(), 0); err != nil {
			return fmt.Errorf("reading %s: %w", rule.Example(), err)
		}
	}
	return nil
}
