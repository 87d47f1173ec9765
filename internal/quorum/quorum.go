// Package quorum defines a majority.
package quorum

// Of returns the size of the smallest majority of n nodes. Count the caller's own node in n, and in what is compared
// with the result.
func Of(n int) int { return n/2 + 1 }
