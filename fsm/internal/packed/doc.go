// Package packed provides an ordered map and a queue that store many small records in a few byte slices. A record
// has no allocation or pointer of its own, so it costs little memory and the garbage collector never visits it.
//
// Stored bytes are never overwritten. A string that a container returns stays valid, but keeps a few KiB of its
// neighbours in memory: clone it before storing it.
//
// A container allows one writer or many readers. Its method Freeze returns an unchanging view, which can be read
// concurrently with the writer.
package packed

import "unsafe"

// immutable returns b as a string without copying it. b must not be overwritten while the string is in use.
func immutable(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
