package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// edit replaces the only occurrence of old in a file.
type edit struct{ file, old, new string }

// fixes lists, for each workaround that -without can take out, the edits that bring the fault back.
var fixes = map[string][]edit{
	// A follower commits entries beyond the end of the request.
	"commit-limit": {{raftnet + "append.go", "min(req.LeaderCommitIndex, lastIndexOf(req))", "req.LeaderCommitIndex"}},
	// Heartbeats change term and state concurrently with Raft's main goroutine.
	"heartbeat-handler": {
		{raftnet + "heartbeat.go", "SetHeartbeatHandler(func(raft.RPC))", "SetHeartbeatHandler(own func(raft.RPC))"},
		{raftnet + "heartbeat.go", "SetHeartbeatHandler(t.heartbeat)", "SetHeartbeatHandler(own)"},
	},
	// Raft's own transfer is tried repeatedly on a target that was chosen once.
	"handover": {
		{
			"cluster/transfer.go",
			`for left := transferTries; ; left-- {
		to, err := n.transferTarget(ctx, target)
		if err == nil {
			err = n.handOver(ctx, l, to)
		}`,
			`to, _ := n.successor()
			if target != "" {
				var err error
				if to, err = n.transferTarget(ctx, target); err != nil {
					return err
				}
			}
			for left := transferTries; ; left-- {
				future := n.raft.Load().LeadershipTransferToServer(to.ServerID(), raft.ServerAddress(to.ClusterAddr))
				err := n.await(ctx, future)
				if err == nil {
					break
				}`,
		},
		{
			"cluster/proposer.go",
			"return p.node.apply(build())",
			`for {
				applied, err := p.node.apply(build())
				if err != raft.ErrLeadershipTransferInProgress || !p.pause(minBackoff) {
					return applied, err
				}
			}`,
		},
	},
	// A follower waits for a stalled snapshot without a deadline.
	"snapshot-deadline": {{raftnet + "snapshot.go", "AfterFunc(rpcTimeout, r.stalled)", "NewTimer(0)"}},
	// A follower rejects entries that start before its compacted log.
	"compacted-entries": {{raftnet + "transport.go", "t.dropCompacted(req)", ""}},
}

const raftnet = "cluster/internal/raftnet/"

func fixNames() string { return strings.Join(slices.Sorted(maps.Keys(fixes)), ", ") }

// writeOverlay writes to dir an overlay for go build that takes a fix out of the module at root. The source
// stays as it is.
func writeOverlay(dir, root, name string) (path string, err error) {
	if fixes[name] == nil {
		return "", fmt.Errorf("-without: must be one of %s, not %q", fixNames(), name)
	}
	replace := map[string]string{}
	for i, e := range fixes[name] {
		original, err := filepath.Abs(filepath.Join(root, e.file))
		if err != nil {
			return "", err
		}
		from := original
		if edited, ok := replace[original]; ok {
			from = edited
		}
		source, err := os.ReadFile(from)
		if err != nil {
			return "", err
		}
		if n := strings.Count(string(source), e.old); n != 1 {
			return "", fmt.Errorf("-without %s is outdated: %s has %d occurrences of %q", name, e.file, n, e.old)
		}
		replace[original] = filepath.Join(dir, fmt.Sprint(i, ".go"))
		edited := strings.Replace(string(source), e.old, e.new, 1)
		if err := os.WriteFile(replace[original], []byte(edited), 0o644); err != nil {
			return "", err
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path = filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, overlay, 0o644)
}
