// Package quorum defines a majority.
package quorum

// Of returns the size of the smallest majority of n nodes. A node that counts votes or responses must include itself
// both in n and in that count.
func Of(n int) int { return n/2 + 1 }
