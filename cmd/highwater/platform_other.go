//go:build !unix

package main

var platformHelp []string

// chaosCommand is a placeholder that lists chaos in the help. The command cannot run on this platform; see
// unixCommands.
type chaosCommand struct{}
