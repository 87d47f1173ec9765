// Package sealing lets the command highwater lock apply its own time limit to a seal, in place of the Go client's,
// without adding to the client's public API.
package sealing

import "context"

// SelfLimited is a fence.Sealer that enforces its own time limit, so the client sets none.
type SelfLimited func(ctx context.Context) error

// Seal calls f.
func (f SelfLimited) Seal(ctx context.Context) error { return f(ctx) }
