package fence

// Blocker is a transaction that can keep a newer token waiting, and has been open for longer than the time that a guard
// allows before it evicts a stalled holder.
type Blocker struct {
	// Session is the server's session id, or the name of a prepared transaction.
	Session string `json:"session"`
	Role    string `json:"role,omitempty"`
	// Resource is a resource that the transaction holds, if known.
	Resource string `json:"resource,omitempty"`
	// Seconds is the transaction's age, or 0 if unknown.
	Seconds int64 `json:"seconds"`
	// End is the command that ends the transaction and rolls it back.
	End string `json:"end"`
}
