package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// seal presents the token of a new lease to guard, if there is one. After a failure the lease is closed, and the
// error is [lease.ErrLeaseLost] if that was the reason.
func (h *Held) seal(guard fence.Sealer, limit waitLimit) error {
	if guard == nil {
		return nil
	}
	sealed := false
	defer func() {
		if !sealed { // also if the guard panics
			h.Close()
		}
	}()
	ctx, began := h.Context(), time.Now()
	err := guard.Seal(ctx)
	for backoff := minBackoff; errors.Is(err, fence.ErrBusy); backoff = min(2*backoff, maxBackoff) {
		if limit.left() == 0 && time.Since(began) > h.client.config.RetryFor || !sleep(ctx, backoff) {
			break
		}
		err = guard.Seal(ctx)
	}
	if sealed = err == nil && ctx.Err() == nil; sealed {
		return nil
	}
	if cause := context.Cause(&h.ctx); ctx.Err() != nil && !errors.Is(cause, fence.ErrFenced) || err == nil {
		return cause
	}
	// A guard also rejects a live lease if its mark is above the cluster's tokens. Queueing again would not help.
	if h.Close(); h.gone.Load() {
		return &lease.Error{Code: lease.CodeLeaseLost, Detail: "the lease ended during its seal: " + err.Error()}
	}
	return fmt.Errorf("cannot seal %s: %w", h.lease.Resource, err)
}
