package main

import "testing"

// TestDocsOfPools runs the page's console blocks. Package clients runs its other examples.
func TestDocsOfPools(t *testing.T) {
	t.Parallel()
	fullSuiteOnly(t)
	runDoc(t, "docs/develop/pools.md")
}
