package client

// defaultFileLimit is assumed where the system has no limit on open files, or does not report it.
const defaultFileLimit = 1 << 16

// maxWaits returns how many waits a client may have at the cluster. They may use half of the process's files, and
// each needs two connections to every endpoint that it tries.
func maxWaits(files, endpoints int) int { return max(files/(4*max(endpoints, 3)), 1) }
