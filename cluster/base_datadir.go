package cluster

import "github.com/highwater/highwater/cluster/internal/storage"

// HasData reports whether a data directory holds, or may hold, the state of a cluster's member. It is false for a
// missing or empty directory, and for that of a node that has only waited to join. It writes nothing and takes no
// lock, so the node may be running.
func HasData(dataDir string) (bool, error) { return storage.HasData(dataDir) }
