package main

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/test/bench/system"
	"github.com/highwater/highwater/test/bench/table"
)

// describeMachine adds the hardware to setup. It fails if dir is not on a disk.
func describeMachine(ctx context.Context, dir string, setup *table.Table) error {
	df, err := system.Output(ctx, dir, "df", "--output=fstype", ".")
	if err != nil {
		return err
	}
	_, filesystem, _ := strings.Cut(df, "\n")
	if strings.HasSuffix(filesystem, "tmpfs") || filesystem == "ramfs" {
		err := fmt.Errorf("%s is on %s, where fsync does nothing", dir, filesystem)
		return hint.With(err, "set --dir to a directory on a disk")
	}
	kernel, err := system.Output(ctx, dir, "uname", "-srm")
	if err != nil {
		return err
	}
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return err
	}
	gibibytes := float64(info.Totalram) * float64(info.Unit) / (1 << 30)
	setup.Add("Hardware", fmt.Sprintf("%d × %s, %.0f GiB", runtime.NumCPU(), cpuModel(), gibibytes))
	setup.Add("System", fmt.Sprintf("%s, %s, %s", kernel, filesystem, runtime.Version()))
	setup.Add("Load average at start", fmt.Sprintf("%.2f", float64(info.Loads[0])/(1<<unix.SI_LOAD_SHIFT)))
	return nil
}

func cpuModel() string {
	if proc, err := procfs.NewDefaultFS(); err == nil {
		if cpus, _ := proc.CPUInfo(); len(cpus) > 0 && cpus[0].ModelName != "" {
			return cpus[0].ModelName
		}
	}
	return "unknown CPU"
}

// watchSteal returns a function that tells which share of the CPU time the hypervisor has since given to other virtual
// machines. A machine can look idle and still lose a third of its time in that way.
func watchSteal() (percent func() float64) {
	read := func() float64 {
		proc, _ := procfs.NewDefaultFS()
		stat, _ := proc.Stat() // the nodes' usage also comes from /proc, and its errors are reported
		return stat.CPUTotal.Steal / float64(len(stat.CPU))
	}
	began, before := time.Now(), read()
	return func() float64 { return 100 * (read() - before) / time.Since(began).Seconds() }
}
