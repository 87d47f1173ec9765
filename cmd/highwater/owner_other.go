//go:build !unix

package main

// withOwnerHint returns err unchanged, because files have no owning user ID on this platform.
func withOwnerHint(err error, _ string) error { return err }
