package main

import (
	"slices"
	"strings"
)

// unixCommands are the commands that run only on Unix. They keep durable state, which needs fsync for directories, or
// they control process groups.
var unixCommands = []string{"serve", "dev", "recover", "lock", "chaos", "fence proxy"}

// unixCommand returns the command that args select, if it is one of unixCommands. It runs before the parser, so
// that nobody is asked to correct the flags of a command that cannot work.
func unixCommand(args []string) (name string, ok bool) { return selectedCommand(args, unixCommands) }

// selectedCommand returns the command in names that args begin with.
func selectedCommand(args, names []string) (name string, ok bool) {
	for _, name := range names {
		if words := strings.Fields(name); slices.Equal(words, args[:min(len(words), len(args))]) {
			return name, true
		}
	}
	return "", false
}
