package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/internal/hint"
)

// connectionFlags are the flags that may also precede the command, as in kubectl and etcdctl. Each takes a value.
var connectionFlags = []string{"--endpoints", "--tls-ca", "--tls-cert", "--tls-key"}

// canonicalArgs rewrites "help COMMAND", and connection flags before a command, into the form that the parser takes.
func canonicalArgs(parser *kong.Kong, args []string) []string {
	flags := 0
	for flags < len(args) {
		name, _, hasValue := strings.Cut(args[flags], "=")
		if !slices.Contains(connectionFlags, name) {
			break
		}
		if flags++; !hasValue {
			flags++
		}
	}
	if flags >= len(args) {
		return args
	}
	rest := args[flags:]
	if rest[0] == "help" {
		if len(rest) > 1 && commandWords(parser, rest[1:]) == 0 && !strings.HasPrefix(rest[1], "-") {
			return rest[1:2] // the parser then reports the unknown command
		}
		return slices.Concat(rest[1:1+commandWords(parser, rest[1:])], []string{"--help"})
	}
	// Do not move flags behind a long-running command such as serve. main sets the process up as a daemon only if the
	// command comes first in the original arguments.
	if _, ok := daemonCommand(rest); ok {
		return args
	}
	words := commandWords(parser, rest)
	if words == 0 && !strings.HasPrefix(rest[0], "-") {
		return rest // the parser then reports the unknown command
	}
	return slices.Concat(rest[:words], args[:flags], rest[words:])
}

// commandWords returns how many of the first arguments name a command and its subcommands.
func commandWords(parser *kong.Kong, args []string) int {
	node := parser.Model.Node
	for i, arg := range args {
		child := slices.IndexFunc(node.Children, func(c *kong.Node) bool { return c.Name == arg || slices.Contains(c.Aliases, arg) })
		if child < 0 {
			return i
		}
		node = node.Children[child]
	}
	return len(args)
}

// checkCommand refuses the unknown command "unlock", for which the parser would suggest the opposite, "lock".
func checkCommand(args []string) error {
	if len(args) == 0 || args[0] != "unlock" {
		return nil
	}
	return hint.With(errors.New("there is no command unlock"),
		`to end your own lease, run "highwater release NAME --token TOKEN"; to end another holder's, "highwater revoke NAME"`)
}
