package client

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"slices"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

var batchRequest = request{method: http.MethodPost, path: "/v1/batch"}

// Batch executes operations in order in one log entry, and returns their results in that order. An operation that is
// refused does not undo the others.
func (c *Client) Batch(ctx context.Context, r lease.BatchRequest) ([]lease.OperationResult, error) {
	for i, o := range r.Operations {
		if o.Acquire == nil {
			continue
		}
		if len(o.Acquire.With) > 0 || o.Acquire.Wait != 0 {
			return nil, lease.BadRequest(fmt.Sprintf("operations[%d]", i), "must name one resource and must not wait")
		}
		if err := checkWithoutHold(*o.Acquire); err != nil {
			return nil, err
		}
	}
	body, err := encode("operations", wire.FromBatch(r.Operations))
	if err != nil {
		return nil, err
	}
	req := batchRequest.keyed(r.Key)
	req.body = body
	return send(ctx, c, req, decodeResults(r.Operations))
}

// batchResponse is the response to a batch, with each result read as a T.
type batchResponse[T any] struct {
	Results []T `json:"results"`
}

// success is the JSON form of one operation's result in a batch response. It combines the fields that a successful
// acquire, renewal, release or sequence request returns.
type success struct {
	wire.Lease
	Status   int         `json:"status"`
	Released bool        `json:"released"`
	Name     string      `json:"name"`
	First    lease.Token `json:"first"`
	Last     lease.Token `json:"last"`
}

// decodeResults returns a decoder for the response to a batch of the given operations. The decoder parses the body a
// second time, to read the errors, only if some operations were refused.
func decodeResults(operations []lease.Operation) decoder[[]lease.OperationResult] {
	return func(body []byte) ([]lease.OperationResult, error) {
		response := batchResponse[success]{make([]success, 0, len(operations))}
		err := json.Unmarshal(body, &response)
		var problems batchResponse[wire.Problem]
		if err == nil && slices.ContainsFunc(response.Results, success.refused) {
			err = json.Unmarshal(body, &problems)
		}
		if err != nil {
			return nil, err
		}
		if len(response.Results) != len(operations) {
			return nil, fmt.Errorf("%d results for %d operations", len(response.Results), len(operations))
		}
		all := make([]lease.OperationResult, len(operations))
		for i, s := range response.Results {
			if s.refused() {
				all[i].Err = problems.Results[i].ToError()
			} else if all[i], err = s.check(operations[i]); err != nil {
				return nil, fmt.Errorf("result %d: %w", i, err)
			}
		}
		return all, nil
	}
}

func (s success) refused() bool { return s.Status >= 300 }

// check converts s to the result of operation o. It fails if s does not fit o, for example if it names another
// resource.
func (s success) check(o lease.Operation) (r lease.OperationResult, err error) {
	switch {
	case o.Acquire != nil:
		r.Lease, err = checkAcquired(s.ToLease(), o.Acquire.Resource, o.Acquire.Limit)
	case o.Renew != nil:
		r.Lease, err = checkLease(s.ToLease(), o.Renew.Resource, o.Renew.Token)
	case o.Next != nil:
		got := lease.Range{Name: s.Name, First: s.First, Last: s.Last, Replayed: s.Replayed}
		r.Range, err = checkRange(got, *o.Next)
	case !s.Released:
		err = errNotReleased
	}
	return r, err
}
