package main

import (
	"context"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cmd/highwater/internal/daemon"
	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/internal/platform"
)

// daemonCommands are the commands that run until they are stopped.
var daemonCommands = []string{"serve", "dev", "fence proxy"}

// daemonCommand returns the command that args select, if it is one of daemonCommands. It reports false if args only ask
// for the help or the version, or if the platform cannot run daemons.
func daemonCommand(args []string) (name string, ok bool) {
	onlyPrints := func(arg string) bool { return arg == "--help" || arg == "-h" || arg == "--version" }
	if !platform.Unix || slices.ContainsFunc(args, onlyPrints) {
		return "", false
	}
	return selectedCommand(args, daemonCommands)
}

// runDaemon executes one of daemonCommands and returns the exit code.
func runDaemon(command string, args []string) int {
	options := daemon.Options{StopTimeout: server.StopTimeout, StopOnHangup: command == "dev"}
	return daemon.Run(options, func(ctx context.Context, p *daemon.Process) int {
		return execute(ctx, args, &streams{Out: p.Stdout, Err: p.Stderr, daemon: p})
	})
}

// newLogger returns the logger of a long-running command, and makes the process's other log output use the same name,
// level and format.
func (s *streams) newLogger(name, level, format string) hclog.Logger {
	options := hclog.LoggerOptions{
		Name: name, Level: hclog.LevelFromString(level), JSONFormat: format == "json", Output: s.Err,
	}
	if s.daemon != nil {
		s.daemon.ConfigureLog(options)
	}
	return hclog.New(&options)
}
