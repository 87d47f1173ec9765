//go:build !unix

package main

var platformHelp []string

// chaosCommand only appears in the help; see unixCommands.
type chaosCommand struct{}
