//go:build !unix

package main

// withOwnerHint adds nothing where files have no owning user ID.
func withOwnerHint(err error, _ string) error { return err }
