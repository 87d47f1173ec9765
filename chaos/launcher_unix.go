//go:build unix

package chaos

import "github.com/highwater/highwater/internal/launcher"

type (
	// ClusterConfig configures a [Cluster]. The cluster closes its Disks, Network and Links.
	ClusterConfig = launcher.ClusterConfig
	// Cluster is a set of highwater serve processes. Nodes are numbered from 0, and node 0 has the ID n1.
	Cluster = launcher.Cluster
	// View holds the fields of GET /v1/cluster that chaos uses.
	View = launcher.View
	// Process is a child process.
	Process = launcher.Process
)

// NewCluster allocates addresses, and starts nothing. If it fails, it closes the disks, network and links of config.
func NewCluster(config ClusterConfig) (*Cluster, error) { return launcher.NewCluster(config) }

// StartProcess runs a program and appends its output to the file at logPath. It removes the HIGHWATER_ variables, which
// would act as flags.
func StartProcess(binary, logPath string, args ...string) (*Process, error) {
	return launcher.StartProcess(binary, logPath, args...)
}
