//go:build !slow

package testkit

// Slow reports whether the tests were built with the tag slow.
const Slow = false
