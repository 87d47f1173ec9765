package cluster

import "github.com/hashicorp/raft"

// committedAtStart returns an index up to which the stored log is committed.
//
// A leader proposes a command only after its previous one has committed. Only a node that is shutting down can
// break that rule, and by one entry, so the third last command of a term is committed.
func (n *Node) committedAtStart() (uint64, error) {
	var snapshot uint64
	meta, err := n.store.Snapshots.Newest()
	if meta != nil {
		snapshot = meta.Index
	}
	if err != nil {
		return 0, err
	}
	index, err := n.store.Log.LastIndex()
	var term uint64
	for commands := 0; err == nil && index > snapshot; index-- {
		var entry raft.Log
		if err = n.store.Log.GetLog(index, &entry); err != nil || entry.Type != raft.LogCommand {
			continue
		}
		if entry.Term != term {
			term, commands = entry.Term, 0
		}
		if commands++; commands == 3 {
			return index, nil
		}
	}
	return snapshot, err
}
