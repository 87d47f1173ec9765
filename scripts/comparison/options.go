package main

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

type options struct {
	Sections []string `arg:"" optional:"" enum:"${sections}" help:"Any of ${sections}. Default: the first five."`

	Systems  []string      `enum:"${systems},go-pinned,go-balanced,baseline" default:"${systems}" help:"Also go-pinned, go-balanced, baseline."`
	Rows     []string      `enum:"${rows},${distant}" help:"For throughput and costs: ${rows}. For distant: ${distant}."`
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
	SoakTime time.Duration `default:"10m" help:"soak: total length, reported in ten parts."`

	RoundTrips     []time.Duration `default:"2ms,4ms,30ms" help:"distant: between the nodes; 0 is plain loopback."`
	FsyncDelay     time.Duration   `default:"2ms" help:"distant: added to each fsync, in rows of their own; 0 omits them."`
	Loss           float64         `default:"1" help:"distant: percentage of packets lost, in a row of its own; 0 omits it."`
	LongRoundTrips []time.Duration `default:"30ms,75ms,150ms" help:"latency: round trips between the nodes."`
	FarRoundTrip   time.Duration   `default:"30ms" help:"priority: between the far node and the two near ones."`

	Inputs     []string      `enum:"${inputs}" default:"${inputs}" help:"overload: kinds of trouble."`
	Languages  []string      `enum:"${languages}" default:"${languages}" help:"overload: Highwater's clients."`
	SlowTime   time.Duration `default:"20s" help:"overload: how long the disks are slow."`
	FaultsTime time.Duration `default:"45m" help:"faults: total length, reported in 15 parts."`

	Highwater      string `type:"path" placeholder:"FILE" help:"Binary to measure. Default: build the checkout."`
	Baseline       string `type:"path" placeholder:"FILE" help:"Baseline binary. Default: build --baseline-commit."`
	BaselineCommit string `default:"${release}" placeholder:"COMMIT" help:"Default: ${release}, the first release."`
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
	if slices.Min(slices.Concat(o.RoundTrips, o.LongRoundTrips, []time.Duration{o.FsyncDelay})) < 0 {
		return errors.New("--round-trips, --long-round-trips and --fsync-delay must not be negative")
	}
	if !(o.Loss >= 0 && o.Loss <= 20) {
		return errors.New("--loss must be a percentage from 0 to 20")
	}
	return errors.Join(
		positive("duration", o.Duration), positive("repeats", o.Repeats), positive("warm-up", o.WarmUp),
		positive("churn", o.Churn), positive("leases", o.Leases[0]), positive("load-time", o.LoadTime),
		positive("soak-time", o.SoakTime), positive("slow-time", o.SlowTime), positive("faults-time", o.FaultsTime),
		positive("far-round-trip", o.FarRoundTrip),
	)
}

func positive[T int | ~int64](flag string, value T) error {
	if value <= 0 {
		return fmt.Errorf("--%s must be positive", flag)
	}
	return nil
}

func (o *options) runs(section string) bool { return slices.Contains(o.Sections, section) }

// uses reports whether a section that runs needs the client in a language.
func (o *options) uses(language string) bool {
	section := "clients"
	if language == "java" {
		section = "java"
	}
	return o.runs(section) || o.runs("overload") && slices.Contains(o.Languages, language)
}

// compares reports whether a section that runs will measure the system.
func (o *options) compares(system string) bool {
	offered := o.runs("throughput") || o.runs("failover") || o.runs("distant") ||
		(o.runs("clients") || o.runs("java")) && system == "zookeeper" ||
		o.runs("overload") && slices.Contains(o.Inputs, "backlog") && system != "baseline"
	return offered && slices.Contains(o.Systems, system)
}
