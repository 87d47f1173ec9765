package cluster

import "time"

// syncInterval is how often the commit index is fsynced. A power failure can lose the index's progress since the last
// fsync.
const syncInterval = time.Second

// syncCommitted stores the commit index durably every syncInterval, while the node runs. Each write of the log also
// records the commit index, but without an fsync, and only with its value from before the write.
func (n *safetyLayer) syncCommitted() {
	var synced uint64
	for running := true; running; {
		running = n.sleep(syncInterval)
		// A failed sync is retried in the next round. The next write of the log stops the node if the disk is broken.
		if r := n.raft.Load(); r != nil && r.CommitIndex() > synced && !n.store.Stalled() {
			if index := r.CommitIndex(); n.store.SyncCommitted(index) == nil {
				synced = index
			}
		}
	}
}
