package fsm

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// refuse builds a rejection. If the rejection can be stored under an idempotency key, as every result in a batch can,
// its text is replicated state and belongs in package storedtext.
func refuse(code lease.Code, format string, args ...any) *lease.Error {
	return &lease.Error{Code: code, Detail: fmt.Sprintf(format, args...)}
}

// refusal converts a validation error from package lease to a *lease.Error.
func refusal(err error) *lease.Error {
	if e, ok := errors.AsType[*lease.Error](err); ok {
		return e
	}
	return refuse(lease.CodeBadRequest, "%v", err)
}

// exhausted returns the error for tokens or sequence values that have run out.
func exhausted(code lease.Code, detail string) *lease.Error {
	return &lease.Error{Code: code, Detail: detail, Applied: lease.AppliedNo}
}

// ErrUnknown is wrapped by the errors of Apply and ReadSnapshot for a version or kind that this binary does not know.
// The node must stop, because skipping an entry would make its state diverge.
var ErrUnknown = errors.New("not supported by this version of highwater")

func sessionLost(reason lease.Reason) *lease.Error {
	err := refuse(lease.CodeSessionLost, storedtext.SessionEnded)
	err.Reason = reason
	return err
}

func foreignSession() *lease.Error {
	return refuse(lease.CodeForbidden, storedtext.ForeignSession)
}
