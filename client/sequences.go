package client

import (
	"context"
	"iter"
	"net/http"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// gapPatience is how long Next without an idempotency key waits for a response before it is also sent to the next
// endpoint. The delay is long because a duplicate leaves a gap in the sequence.
const gapPatience = 2 * time.Second

// Next returns the next r.Count values of a sequence, creating it on first use. A zero count means 1.
// Without r.Key, a retry may skip values.
func (c *Client) Next(ctx context.Context, r lease.NextRequest) (lease.Range, error) {
	if r.Count == 0 {
		r.Count = 1
	}
	if err := r.Check(); err != nil {
		return lease.Range{}, err
	}
	if r.Key.Text != "" {
		return c.nextAlone(ctx, r)
	}
	got, err := c.submit(ctx, &c.nexts, lease.Operation{Next: &r}, func(ctx context.Context) (got result, err error) {
		got.value.Range, err = c.nextAlone(ctx, r)
		return got, err
	})
	return got.value.Range, err
}

func (c *Client) nextAlone(ctx context.Context, r lease.NextRequest) (lease.Range, error) {
	body, err := encode("count", &wire.Next{Count: int64(r.Count)})
	if err != nil {
		return lease.Range{}, err
	}
	req := request{method: http.MethodPost, path: sequencePath(r.Name), body: body, key: r.Key.Text}
	if req.key == "" {
		req.patience = gapPatience
	}
	return send(ctx, c, req, decodeRange(r))
}

// StartSequence sets the next value of a new or frozen sequence.
func (c *Client) StartSequence(ctx context.Context, r lease.StartRequest) (lease.Sequence, error) {
	if err := r.Check(); err != nil {
		return lease.Sequence{}, err
	}
	body, err := encode("start", wire.Start{Start: r.Start})
	if err != nil {
		return lease.Sequence{}, err
	}
	req := request{method: http.MethodPut, path: sequencePath(r.Name), body: body}
	return send(ctx, c, req.keyed(r.Key), decodeSequence)
}

// DeleteSequence deletes a sequence, or returns [lease.ErrSequenceUnknown]. It requires the operate permission.
// If the name is used again, it continues above its last value.
func (c *Client) DeleteSequence(ctx context.Context, r lease.DeleteSequenceRequest) error {
	if err := r.Check(); err != nil {
		return err
	}
	req := request{method: http.MethodDelete, path: sequencePath(r.Name)}
	_, err := send(ctx, c, req.keyed(r.Key), decode[wire.Deleted])
	return err
}

// Sequence returns a sequence's state, or [lease.ErrSequenceUnknown].
func (c *Client) Sequence(ctx context.Context, name string) (lease.Sequence, error) {
	if err := lease.CheckName("sequence", name); err != nil {
		return lease.Sequence{}, err
	}
	return send(ctx, c, get(sequencePath(name)), decodeSequence)
}

// Sequences yields the sequences whose names begin with prefix, like [Client.List].
func (c *Client) Sequences(ctx context.Context, prefix string) iter.Seq2[lease.Sequence, error] {
	return pages(ctx, c, "/v1/sequences", prefix, decodeSequences)
}

func sequencePath(name string) string { return "/v1/sequences/" + escapeName(name) }
