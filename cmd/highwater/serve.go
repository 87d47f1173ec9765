package main

import (
	"context"

	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/lease"
)

// serve runs one node.
type serve struct{ server.Config }

// Run serves until ctx is cancelled or the node fails. It returns nil only in the first case.
func (s *serve) Run(ctx context.Context, out *streams) error {
	if s.NodeID == "" {
		return lease.BadRequest("--node-id", "must not be empty")
	}
	if s.DataDir == "" {
		return lease.BadRequest("--data-dir", "must not be empty")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	logger := out.newLogger(s.NodeID, s.LogLevel, s.LogFormat)
	node, err := s.Start(ctx, logger, out.Err)
	if err == nil {
		err = node.Wait(ctx)
	}
	if err = withOwnerHint(err, s.DataDir); err != nil && s.LogFormat == "json" {
		// A reader of the JSON log sees no other output of the process.
		logger.Error("node exited", "error", explain(err), "hint", remedy(err))
		return exitStatus(exitCode(err))
	}
	return err
}
