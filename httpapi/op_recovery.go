package httpapi

import (
	"context"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Recoverer is an [Authority] that can finish the recovery of a paused cluster. Both methods refuse unless it is paused.
type Recoverer interface {
	Authority
	GetRecovery(context.Context) (lease.Recovery, error)
	// FinishRecovery raises the floor, ends all leases, and freezes the sequences with an explicit start.
	FinishRecovery(context.Context, lease.FloorRequest) (lease.Floor, error)
}

var getRecovery = operation[none, wire.Recovery]{
	call: callMethod(func(a Recoverer, ctx context.Context, _ none) (wire.Recovery, error) {
		recovery, err := a.GetRecovery(ctx)
		return wire.Recovery(recovery), err
	}),
}

var finishRecovery = operation[lease.FloorRequest, lease.Floor]{
	parse: raiseFloor.parse,
	call:  callMethod(Recoverer.FinishRecovery),
	audit: func(q *request, r lease.FloorRequest, _ lease.Floor, err error) {
		q.audit(Change{Action: "finish-recovery", Token: r.AtLeast}, err)
	},
	respond: raiseFloor.respond,
}
