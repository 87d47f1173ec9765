package main

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

type options struct {
	Sections []string `arg:"" optional:"" enum:"${sections}" help:"Any of ${sections}. Default: the first five."`

	Systems  []string      `enum:"${systems},go-balanced,baseline" default:"${systems}" help:"Also go-balanced and baseline."`
	Rows     []string      `enum:"${rows}" help:"For throughput and costs: ${rows}."`
	Duration time.Duration `default:"5s" help:"Length of one run."`
	Repeats  int           `default:"3" help:"Runs, or restarts, behind each median."`
	WarmUp   time.Duration `default:"2s" help:"Load on a new cluster; ZooKeeper's JVM gets 30 times as much."`

	SplitCores bool `help:"Run the nodes on half of the cores, and the clients on the others."`

	Churn    int64         `default:"150000" help:"memory: leases to acquire and release."`
	Leases   []int         `default:"100000,1000000" help:"memory: numbers of live leases, ascending."`
	LoadTime time.Duration `default:"12s" help:"memory: length of the load at each number."`
	Kills    int           `default:"9" help:"failover: leaders to kill per repeat; a third as many for a peer."`
	Freezes  int           `default:"3" help:"failover, latency: leaders to freeze, counted like --kills."`
	Nodes    []int         `default:"3,5" help:"failover: cluster sizes."`

	LongRoundTrips []time.Duration `default:"30ms,75ms,150ms" help:"latency: round trips between the nodes."`

	Highwater      string `type:"path" placeholder:"FILE" help:"Binary to measure. Default: build the checkout."`
	Baseline       string `type:"path" placeholder:"FILE" help:"Baseline binary. Default: build --baseline-commit."`
	BaselineCommit string `default:"${release}" placeholder:"COMMIT" help:"Default: ${release}, the last release."`
	ZookeeperJar   string `type:"path" default:"/usr/share/java/zookeeper.jar" help:"ZooKeeper's server."`
	Dir            string `type:"path" default:"/var/tmp" help:"Directory on the disk to measure."`
	Checkout       string `hidden:"" type:"path" env:"COMPARE_CHECKOUT" default:"../.."`
}

// Validate is called by kong.
func (o *options) Validate() error {
	if len(o.Systems) == 0 {
		return errors.New("--systems must name at least one system")
	}
	if len(o.Leases) == 0 || !slices.IsSorted(o.Leases) {
		return errors.New("--leases must be ascending numbers")
	}
	if len(o.Nodes) == 0 || slices.Min(o.Nodes) < 3 {
		return errors.New("--nodes must be numbers of at least 3")
	}
	if min(o.Kills, o.Freezes) < 0 || o.Kills+o.Freezes == 0 {
		return errors.New("--kills and --freezes must not be negative, or both 0")
	}
	if len(o.LongRoundTrips) == 0 || slices.Min(o.LongRoundTrips) < 0 {
		return errors.New("--long-round-trips must be durations that are not negative")
	}
	return errors.Join(
		positive("duration", o.Duration), positive("repeats", o.Repeats), positive("warm-up", o.WarmUp),
		positive("churn", o.Churn), positive("leases", o.Leases[0]), positive("load-time", o.LoadTime),
	)
}

func positive[T int | ~int64](flag string, value T) error {
	if value <= 0 {
		return fmt.Errorf("--%s must be positive", flag)
	}
	return nil
}

func (o *options) runs(section string) bool { return slices.Contains(o.Sections, section) }

// compares reports whether a section that runs will measure the system.
func (o *options) compares(system string) bool {
	offered := o.runs("throughput") || o.runs("failover") || o.runs("memory") && system == "baseline" ||
		o.runs("clients") && system == "zookeeper"
	return offered && slices.Contains(o.Systems, system)
}
