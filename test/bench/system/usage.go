package system

import (
	"github.com/prometheus/procfs"
)

// Usage is what a cluster's processes consume.
type Usage struct {
	CPU []float64 // seconds so far, of each process
	RSS float64   // MiB, of the largest node
}

// Usage fails if a node has exited.
func (c *Cluster) Usage() (total Usage, err error) {
	for _, n := range c.nodes {
		u, err := ProcessUsage(n.process.Pid)
		if err != nil {
			return Usage{}, err
		}
		total = Usage{append(total.CPU, u.CPU...), max(total.RSS, u.RSS)}
	}
	return total, nil
}

// ProcessUsage returns the usage of one process.
func ProcessUsage(pid int) (Usage, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return Usage{}, err
	}
	stat, err := process.Stat()
	return Usage{[]float64{stat.CPUTime()}, float64(stat.ResidentMemory()) / (1 << 20)}, err
}
