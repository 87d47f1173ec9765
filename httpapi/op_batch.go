package httpapi

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Each operation of a batch is authorized separately, by mayRun.
var batchRoutes = []route{newRoute("POST /v1/batch", anyKey, batch)}

var batch = operation[lease.BatchRequest, wire.Results]{
	parse: func(q *request) (r lease.BatchRequest, err error) {
		if err := q.startBatch(); err != nil {
			return r, err
		}
		if r.Operations, err = wire.ReadBatch(q.body.b); err != nil {
			return r, err
		}
		r.Caller = q.key.Caller()
		r.Key, err = q.idempotencyKey("batch", r.Operations)
		return r, err
	},
	call: func(q *request, r lease.BatchRequest) (results wire.Results, err error) {
		if slices.ContainsFunc(r.Operations, func(o lease.Operation) bool { return mayRun(q, o) != nil }) {
			results, err = callPermitted(q, r)
		} else {
			results, err = q.api.authority.Batch(q.Context(), r)
		}
		for i := range results {
			results[i].Lease = q.redact(results[i].Lease)
		}
		q.api.countOperations(q.Context(), r.Operations, results, err)
		return results, err
	},
	audit: func(q *request, r lease.BatchRequest, results wire.Results, err error) {
		for i, o := range r.Operations {
			switch {
			case err != nil:
				auditOperation(q, o, lease.OperationResult{}, err)
			case results[i].Err != nil:
				auditOperation(q, o, results[i], results[i].Err)
			default:
				auditOperation(q, o, results[i], nil)
			}
		}
	},
	respond: func(r lease.BatchRequest, results wire.Results) (int, any) {
		return http.StatusOK, batchResponse{r.Operations, results}
	},
}

type batchResponse struct {
	operations []lease.Operation
	results    wire.Results
}

func (r batchResponse) Append(b []byte) []byte { return r.results.Append(b, r.operations) }

// mayRun checks the permission that an operation would need as a request of its own.
func mayRun(q *request, o lease.Operation) error {
	switch {
	case o.Acquire != nil:
		return mayAcquire(q, *o.Acquire)
	case o.Renew != nil:
		return q.requireHolder(o.Renew.Resource)
	case o.Release != nil:
		return q.requireHolder(o.Release.Resource)
	case o.Next != nil:
		return q.require(auth.Sequence, o.Next.Name)
	}
	return q.forbidden("permission for this operation")
}

// callPermitted runs the permitted operations of a batch, and fails each of the others.
func callPermitted(q *request, r lease.BatchRequest) ([]lease.OperationResult, error) {
	results := make([]lease.OperationResult, len(r.Operations))
	permitted := make([]lease.Operation, 0, len(r.Operations))
	hash := sha256.New()
	for i, o := range r.Operations {
		if errors.As(mayRun(q, o), &results[i].Err) {
			fmt.Fprintln(hash, i)
			continue
		}
		permitted = append(permitted, o)
	}
	if len(permitted) == 0 {
		return results, nil
	}
	// Include the positions of the forbidden operations in the idempotency key's hash, so that a retry after a change
	// of permissions counts as a different request.
	hash.Write(r.Key.Payload[:])
	r.Key.Payload, r.Operations = [16]byte(hash.Sum(nil)[:16]), permitted
	done, err := q.api.authority.Batch(q.Context(), r)
	if err != nil {
		return nil, err
	}
	for i := range results {
		if results[i].Err == nil {
			results[i], done = done[0], done[1:]
		}
	}
	return results, nil
}

// auditOperation writes the line that an operation would have as a request of its own.
func auditOperation(q *request, o lease.Operation, r lease.OperationResult, err error) {
	switch {
	case o.Acquire != nil:
		r.Lease.Replayed = r.Lease.Replayed || r.Replayed
		acquire.audit(q, *o.Acquire, r.Lease, err)
	case o.Renew != nil:
		renew.audit(q, *o.Renew, r.Lease, err)
	case o.Release != nil:
		release.audit(q, *o.Release, wire.Released{Replayed: r.Replayed}, err)
	case o.Next != nil:
		r.Range.Replayed = r.Range.Replayed || r.Replayed
		allocate.audit(q, *o.Next, r.Range, err)
	}
}

// countOperations adds a batch's operations to the metrics and to the console's traffic. If the whole batch failed
// with err, so did each of them.
func (a *api) countOperations(ctx context.Context, all []lease.Operation, results []lease.OperationResult, err error) {
	type labels struct{ op, result string }
	counts, failed := map[labels]int{}, 0
	for i, o := range all {
		outcome := err
		if err == nil && results[i].Err != nil {
			outcome = results[i].Err
			a.reportLimit(results[i].Err)
		}
		counts[labels{wire.FromOperation(o).Op, resultLabel(outcome)}]++
		if isServerFailure(outcome) && ctx.Err() != context.Canceled {
			failed++
		}
	}
	for l, n := range counts {
		a.metrics.operations.WithLabelValues(l.op, l.result).Add(float64(n))
	}

	// If the whole batch has failed, traffic.record counts the request as one failure. Subtract that failure here, so
	// that it is not counted twice.
	if err != nil && failed > 0 {
		failed--
	}
	a.traffic.mu.Lock()
	defer a.traffic.mu.Unlock()
	s := a.traffic.slot(intervalOf(time.Now()))
	s.requests += uint32(len(all) - 1)
	s.failed += uint32(failed)
}

func resultLabel(err error) string {
	if err == nil {
		return "ok"
	}
	if e, ok := errors.AsType[*lease.Error](err); ok {
		return string(e.Code)
	}
	return string(lease.CodeOutcomeUnknown)
}
