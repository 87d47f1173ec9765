// Command highwater runs and uses a Highwater cluster: a replicated authority that issues leases and fencing tokens.
//
// It is the only binary. Each command is a struct whose fields declare its flags, environment variables, defaults and
// help. The parser, kong, calls the struct's Validate method, if it has one, and then its Run method. The packages under
// internal do the work that is larger than a command, such as running a node.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	if command, ok := daemonCommand(os.Args[1:]); ok {
		os.Exit(runDaemon(command, os.Args[1:]))
	}
	// The handler is installed first, so that an early signal also shuts down gracefully.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// A second signal kills the process.
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}
