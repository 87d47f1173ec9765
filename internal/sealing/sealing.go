// Package sealing lets the lock command replace the Go client's time limit for a seal.
package sealing

import "context"

// SelfLimited is a fence.Sealer that enforces its own time limit, so the client sets none.
type SelfLimited func(ctx context.Context) error

// Seal calls f.
func (f SelfLimited) Seal(ctx context.Context) error { return f(ctx) }
