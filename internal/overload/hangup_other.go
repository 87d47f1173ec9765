//go:build !linux

package overload

import "context"

// ClientLeft returns false, because only Linux can report a disconnect while the client's data is still unread.
func ClientLeft(context.Context) bool { return false }
