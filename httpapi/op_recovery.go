package httpapi

import (
	"context"
	"net/http"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Recoverer is an [Authority] that can finish the recovery of a paused cluster. Both methods refuse unless it is paused.
type Recoverer interface {
	Authority
	GetRecovery(context.Context) (lease.Recovery, error)
	// FinishRecovery raises the floor, forbids renewing the existing leases, and freezes the sequences with an explicit
	// start.
	FinishRecovery(context.Context, lease.FloorRequest) (lease.Floor, error)
}

// StartsRecoverer is a [Recoverer] that can also set, in the same step, the lowest value at which each sequence may be
// started.
type StartsRecoverer interface {
	Recoverer
	FinishRecoveryWithStarts(context.Context, lease.FinishRequest) (lease.Floor, error)
}

var getRecovery = operation[none, wire.Recovery]{
	call: callMethod(func(a Recoverer, ctx context.Context, _ none) (wire.Recovery, error) {
		recovery, err := a.GetRecovery(ctx)
		return wire.Recovery(recovery), err
	}),
}

var finishRecovery = operation[lease.FinishRequest, lease.Floor]{
	parse: func(q *request) (lease.FinishRequest, error) {
		body, err := wire.ReadFinishRecovery(q.body.b)
		return body.ToFinish(), err
	},
	call: func(q *request, r lease.FinishRequest) (lease.Floor, error) {
		if len(r.Starts) == 0 {
			return callMethod(Recoverer.FinishRecovery)(q, r.FloorRequest)
		}
		return callMethod(StartsRecoverer.FinishRecoveryWithStarts)(q, r)
	},
	audit: func(q *request, r lease.FinishRequest, _ lease.Floor, err error) {
		q.audit(Change{Action: "finish-recovery", Token: r.AtLeast}, err)
	},
	respond: func(_ lease.FinishRequest, floor lease.Floor) (int, any) { return http.StatusOK, wire.FromFloor(floor) },
}
