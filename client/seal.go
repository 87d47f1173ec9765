package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/sealing"
	"github.com/highwater/highwater/lease"
)

// minSealTime is the shortest timeout that a seal is given. A seal needs a timeout, because a stuck seal would
// otherwise keep the lease forever.
const minSealTime = time.Minute

// seal presents the token of a new lease to guard, unless guard is nil. After a failure the lease is closed, and the
// error is [lease.ErrLeaseLost] if the loss of the lease was the reason.
func (h *Held) seal(guard fence.Sealer, limit waitLimit) error {
	if guard == nil {
		return nil
	}
	sealed := false
	defer func() {
		if !sealed { // release the lease unless the seal has succeeded, even if the guard panics
			h.Close()
		}
	}()
	ctx, began := h.Context(), time.Now()
	err := h.trySeal(guard, limit)
	for backoff := minBackoff; errors.Is(err, fence.ErrBusy); backoff = min(2*backoff, maxBackoff) {
		outOfTime := limit.left() == 0 && time.Since(began) > h.client.config.RetryFor
		if outOfTime || !sleep(ctx, backoff) {
			break
		}
		err = h.trySeal(guard, limit)
	}
	if sealed = err == nil && ctx.Err() == nil; sealed {
		return nil
	}
	// Read Err before Cause. In the other order, the context could end in between, and ended would be true with a nil
	// cause.
	ended := ctx.Err() != nil
	cause := context.Cause(&h.ctx)
	sealedTooLate := err == nil
	interrupted := ended && !errors.Is(cause, fence.ErrFenced)
	if sealedTooLate || interrupted {
		return cause
	}
	// The seal has failed. Release the lease, which also shows whether it had already ended. If it had, return
	// lease-lost, which makes Hold queue for a new lease. Otherwise, a new lease may not help: a guard whose mark is
	// above the cluster's tokens would reject that lease too.
	h.Close()
	if h.gone.Load() {
		return &lease.Error{Code: lease.CodeLeaseLost, Detail: "the lease ended during its seal: " + err.Error()}
	}
	return fmt.Errorf("cannot seal %s: %w", h.lease.Resource, err)
}

func (h *Held) trySeal(guard fence.Sealer, wait waitLimit) error {
	if _, ok := guard.(sealing.SelfLimited); ok {
		return guard.Seal(h.Context())
	}
	limit := max(minSealTime, h.client.config.RetryFor)
	if left := wait.left(); left != WaitForever {
		limit = max(limit, left)
	}
	ctx, cancel := context.WithTimeout(h.Context(), limit)
	defer cancel()
	// Check the lease's deadline whenever the seal's context is checked, as the lease's own context does. The seal then
	// notices at once if the lease has expired while the process was paused.
	return guard.Seal(&checkedContext{ctx, h.ctx.check})
}
