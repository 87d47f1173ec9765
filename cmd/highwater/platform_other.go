//go:build !unix

package main

import "github.com/alecthomas/kong"

var platformHelp kong.Vars

// chaosCommand only appears in the help; see unixCommands.
type chaosCommand struct{}
