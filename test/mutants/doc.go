// Package mutants tests chaos itself: it plants bugs in the product and expects chaos to find each one.
package mutants
