package lease

// MaxOperations is how many operations a batch can have.
const MaxOperations = 1000

// BatchRequest commits several operations in one log entry. They run in order and succeed or fail
// independently: a batch is not a transaction.
type BatchRequest struct {
	Operations []Operation // 1 to MaxOperations
	Key        Key         // the idempotency key of the whole batch
	Caller     Caller      // overrides each operation's Caller
}

// Operation is one request in a batch. Exactly one field is set. An acquire cannot wait.
type Operation struct {
	Acquire *AcquireRequest
	Renew   *RenewRequest
	Release *ReleaseRequest
	Next    *NextRequest
}

// OperationResult is the outcome of one operation. If Err is nil, the field for its kind is set.
type OperationResult struct {
	Err   *Error
	Lease Lease // the result of an Acquire or a Renew
	Range Range // the result of a Next
	// Replayed reports that this is the result of an earlier request with the same idempotency key.
	Replayed bool
}
