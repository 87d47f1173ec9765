//go:build !linux

package durable

import "os"

// DropCache does nothing: only Linux can evict pages without privileges.
func DropCache(*os.File) error { return nil }
