//go:build unix

package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/tlserror"
	"github.com/highwater/highwater/lease"
)

// probe tries something that workloads need from a cluster.
type probe struct {
	what       string
	permission string
	neededBy   func(workload) bool
	try        func(*existing, context.Context) error
}

func produces(ops ...Op) func(workload) bool {
	return func(w workload) bool {
		return slices.ContainsFunc(w.ops, func(op Op) bool { return slices.Contains(ops, op) })
	}
}

func named(name string) func(workload) bool { return func(w workload) bool { return w.name == name } }

var leaseProbe = probe{"acquire a lease", "lease", produces(OpAcquire, OpHold, OpEvent), (*existing).tryLease}

// probes are the checks that precede a run on an existing cluster. The sequence probe is last, so that a run which is
// refused leaves no sequence behind.
var probes = []probe{
	leaseProbe,
	{"read a queue", "lease", produces(OpQueue), (*existing).tryQueue},
	{"create a session", "lease", produces(OpSession), (*existing).trySession},
	{"acquire several resources", "lease", named("groups"), (*existing).tryGroup},
	{"send a batch", "lease", named("batches"), (*existing).tryBatch},
	{"open the event stream", "lease", produces(OpEvent), (*existing).tryEvents},
	{"revoke a lease", "operate", produces(OpRevoke), (*existing).tryRevocation},
	{"allocate from a sequence", "sequence", produces(OpNext), (*existing).trySequence},
}

// preflight checks that the commands and each workload can run on the existing cluster, and adapts the load to it.
func (r *run) preflight(ctx context.Context, load *Load) error {
	e := r.existing
	selected := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !load.wants(w) })
	for _, p := range probes {
		i := slices.IndexFunc(selected, p.neededBy)
		if i < 0 {
			continue
		}
		err := p.try(e, ctx)
		if p.permission == "operate" && len(r.Workloads) == 0 && isForbidden(err) {
			// Only the "revocations" workload needs this permission. Unless the user selected the workloads, skip it.
			r.warn("the workload revocations did not run, because the API key lacks the permission operate:" + namespace)
			load.Workloads = slices.DeleteFunc(Workloads(), func(name string) bool { return name == "revocations" })
		} else if err != nil {
			return p.explain("the workload "+selected[i].name, err)
		}
	}
	if slices.ContainsFunc(selected, named("pools")) {
		// Too low a feature level is only a warning, because the cluster may be upgraded during the run.
		if status, err := e.client.Cluster(ctx); err == nil && status.FeatureLevel < poolLevel {
			r.warn(fmt.Sprintf("the workload pools is idle until the cluster has feature level %d", poolLevel))
		}
	}
	if len(r.Commands)+len(r.Tolerate) == 0 {
		return nil
	}
	return r.preflightCommands(ctx, load)
}

// preflightCommands checks that the run can measure the effect of the user's fault commands. For that, it must be able
// to hold a lease, and to read the cluster's health. A failed check is an error only if Config.Tolerate is set, because
// the run must then verify that no holder loses its lease during those commands.
func (r *run) preflightCommands(ctx context.Context, load *Load) error {
	e := r.existing
	if !e.leases {
		if err := e.tryLease(ctx); err != nil && len(r.Tolerate) > 0 {
			return leaseProbe.explain("--tolerate", err)
		} else if err != nil {
			r.warn(fmt.Sprintf("no client held a lease, so none could be lost: %v", err))
		}
	}
	if e.leases {
		load.steady = steadyHolders
	}
	if len(r.Tolerate) > 0 {
		ctx, cancel := context.WithTimeout(ctx, requestTime)
		defer cancel()
		if err := e.awaitRecovery(ctx); err != nil {
			return hint.With(fmt.Errorf("--tolerate requires a healthy cluster: %v", err),
				"repair the cluster until highwater node list shows only healthy voters")
		}
		return nil
	}
	members, err := e.unhealthyMembers(ctx, time.Time{})
	e.unhealthy = len(members)
	if err != nil {
		e.unhealthy = -1
	}
	return nil
}

func isForbidden(err error) bool { return errors.Is(err, &lease.Error{Code: lease.CodeForbidden}) }

// explain returns the cause and the remedy of a check that failed before the run. It does not wrap err, because the
// process would then exit with the code for that kind of error.
func (p probe) explain(who string, err error) error {
	status, remedy := "", hint.Of(err)
	switch {
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted before the first fault")
	case errors.Is(err, &lease.Error{Code: lease.CodeUnauthenticated}):
		status = "HTTP 401 "
		remedy = "set HIGHWATER_API_KEY or HIGHWATER_API_KEY_FILE to a valid API key with the permissions " +
			fmt.Sprintf("lease:%[1]s, sequence:%[1]s and operate:%[1]s", namespace)
	case isForbidden(err):
		status = "HTTP 403 "
		remedy = fmt.Sprintf("give the API key the permission %s:%s, or select other --workloads", p.permission, namespace)
	case errors.Is(err, lease.ErrTooBusy):
		status, remedy = "HTTP 429 ", cmp.Or(remedy, "raise that quota or limit, or select other --workloads")
	case tlserror.RejectedCertificate(err) != nil:
		remedy = "pass the nodes' CA as --tls-ca, and --tls-cert and --tls-key if they require a client certificate"
	}
	remedy = cmp.Or(remedy, "check that --endpoints leads to a running cluster, and that any proxy forwards all of /v1/")
	return hint.With(fmt.Errorf("%s cannot %s, so no fault was injected: %s%v", who, p.what, status, err), "%s", remedy)
}

// The following try methods, which precede a run, test only that the cluster accepts a kind of request. They do not
// fail if their lease or session has disappeared, because finding such violations is the job of the function Check.

func (e *existing) tryLease(ctx context.Context) error {
	err := e.acquireAndRelease(ctx, e.request())
	e.leases = err == nil
	return err
}

func (e *existing) tryQueue(ctx context.Context) error {
	_, err := e.client.Queue(ctx, e.request().Resource)
	return err
}

func (e *existing) trySession(ctx context.Context) error {
	session, err := e.client.CreateSession(ctx, lease.CreateSessionRequest{Holder: e.request().Holder, TTL: holdTTL})
	if err == nil {
		e.sessions = true
		err = e.client.EndSession(ctx, lease.EndSessionRequest{Session: session.ID})
	}
	return unlessEnded(err)
}

func (e *existing) tryGroup(ctx context.Context) error {
	r := e.request()
	r.With = []string{e.request().Resource}
	return e.acquireAndRelease(ctx, r)
}

// tryBatch checks that the cluster accepts a batch request. The result of the batch's one operation does not matter, so
// that operation releases a lease that does not exist.
func (e *existing) tryBatch(ctx context.Context) error {
	release := lease.Operation{Release: &lease.ReleaseRequest{Resource: e.request().Resource, Token: 1}}
	_, err := e.client.Batch(ctx, lease.BatchRequest{Operations: []lease.Operation{release}})
	return err
}

func (e *existing) tryEvents(ctx context.Context) error {
	streaming, stop := context.WithTimeout(ctx, 2*requestTime)
	defer stop()
	opened := false
	began := func(lease.EventID) {
		opened = true
		stop()
	}
	for _, err := range e.client.Events(streaming, client.EventsRequest{Prefix: e.prefix}, began) {
		if err != nil && !opened {
			return err
		}
	}
	return nil
}

func (e *existing) tryRevocation(ctx context.Context) error {
	_, err := e.client.Revoke(ctx, lease.RevokeRequest{Resource: e.request().Resource})
	return unlessEnded(err)
}

func (e *existing) trySequence(ctx context.Context) error {
	for i := range sharedNames {
		e.sequences = append(e.sequences, sharedName(e.prefix, sequenceKind, i))
	}
	_, err := e.client.Next(ctx, lease.NextRequest{Name: e.sequences[0]})
	if err != nil && !errors.Is(err, lease.ErrOutcomeUnknown) {
		e.sequences = nil
	}
	return err
}
