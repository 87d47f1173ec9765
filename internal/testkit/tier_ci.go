//go:build !slow

package testkit

// Slow reports whether the slow tier is running.
const Slow = false
