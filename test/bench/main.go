// Command bench is the program behind scripts/compare. It is a separate module, so that etcd and the peers'
// clients are not dependencies of Highwater.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/bench/delay"
)

const description = `Measure Highwater on one machine and print Markdown tables. Run it on an idle machine.

Examples:

	scripts/compare
	scripts/compare throughput --systems go-client,baseline --rows cycle-64
	scripts/compare throughput --split-cores --systems go-client,go-balanced
	scripts/compare failover --systems go-client --nodes 3
	scripts/compare chart docs/reference/performance.md > docs/reference/performance.svg`

type commands struct {
	Run   options `cmd:"" default:"withargs" help:"Measure (the default). For sections and flags: run --help."`
	Chart chart   `cmd:"" help:"Print the throughput and failover tables of a Markdown file as SVG."`
}

func main() {
	log.SetFlags(0)
	delay.Main()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGPIPE) // Ctrl-C also kills a pipe's reader, which must not prevent cleaning up

	err := kong.Parse(new(commands), kong.Name("scripts/compare"), kong.Description(description),
		kong.BindTo(ctx, (*context.Context)(nil)),
		kong.Vars{
			"sections": "throughput, clients, costs, memory, failover, latency",
			"systems":  "go-client,highwater,etcd,zookeeper",
			"rows":     strings.Join(rowIDs(allRows), ", "),
			"release":  testbin.Latest(),
		},
	).Run()
	switch {
	case ctx.Err() != nil:
		log.Fatal("compare: interrupted")
	case hint.Of(err) != "":
		log.Fatalf("compare: %v\nhint: %s", err, hint.Of(err))
	case err != nil:
		log.Fatalf("compare: %v", err)
	}
}
