package main

import (
	"os"
	"testing"
)

// apply and recover-kubernetes read these fields, so that they stop no node that has the only copy of the data.
func TestJSONSaysThatANodesFilesHaveDisappeared(t *testing.T) {
	t.Parallel()
	n := startNodes(t, "--raft-timeout=1s")
	must(t, os.Rename(n.DataDir(0), n.DataDir(0)+".away"))
	n.shows(t, `"files_disappeared":true`, "node", "list", "--json")
	expect(t, exitNoLeader, `"reason":"files_disappeared"`, "health", "--json", n.at(0))
}
