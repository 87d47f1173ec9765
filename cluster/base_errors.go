package cluster

import (
	"errors"
	"time"

	"github.com/highwater/highwater/lease"
)

// Reasons why an attempt got no result.
var (
	errStopping      = errors.New("the node is stopping")
	errNoLeader      = errors.New("no leader is known")
	errNoResponse    = errors.New("the leader did not respond")
	errLeaderChanged = errors.New("the leader changed")
)

var errWrongResponse = &lease.Error{
	Code: lease.CodeInternal, Detail: "the leader's response does not match the request", Applied: lease.AppliedNo,
}

// unavailable returns the error for a request that was not applied and can be retried on another node.
func unavailable(detail string) *lease.Error {
	return &lease.Error{Code: lease.CodeNoLeader, Detail: detail, Applied: lease.AppliedNo, RetryAfter: time.Second}
}

// refuse returns the error for an administrative request that is unsafe now. procedure is the remedy.
func refuse(detail, procedure string) *lease.Error {
	return &lease.Error{Code: lease.CodeRefused, Detail: detail, Procedure: procedure}
}

// malformed returns the error for a response that this node cannot decode.
func malformed(err error) *lease.Error {
	return &lease.Error{Code: lease.CodeInternal, Detail: err.Error(), Applied: lease.AppliedUnknown}
}
