package main

import (
	"context"
	"fmt"
	"io"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/server"
	"github.com/highwater/highwater/lease"
)

// serve runs one node.
type serve struct {
	server.Config
	Check bool `env:"-" help:"Only validate the settings and the files that they name, and exit with 0 if they are valid. Opens no port and writes nothing, so the node may be running."`
}

// Run serves until ctx is cancelled or the node fails. It returns nil only in the first case.
func (s *serve) Run(ctx context.Context, command *kong.Context, out *streams) error {
	if err := s.checkRequired(); err != nil {
		return err
	}
	if s.Check {
		return s.check(command, out)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	logger := out.newLogger(s.NodeID, s.LogLevel, s.LogFormat)
	node, err := s.Start(ctx, logger, out.Err)
	if err == nil {
		err = node.Wait(ctx)
	}
	if err = withOwnerHint(err, s.DataDir); err != nil && s.LogFormat == "json" {
		// Log the error as JSON, because a log collector would miss a message in plain text.
		logger.Error("node exited", "error", errtext.Explain(err), "hint", remedy(err))
		return exitStatus(exitCode(err))
	}
	return err
}

func (s *serve) checkRequired() error {
	if s.NodeID == "" {
		return lease.BadRequest("--node-id", "must not be empty")
	}
	if s.DataDir == "" {
		return lease.BadRequest("--data-dir", "must not be empty")
	}
	return nil
}

// validate does the work of --check, and of check-settings.
func (s *serve) validate() (warnings []string, err error) {
	if err := s.checkRequired(); err != nil {
		return nil, err
	}
	if err := s.Config.Check(); err != nil {
		return nil, withOwnerHint(err, s.DataDir)
	}
	if warning := s.JoinKeyWarning(); warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings, nil
}

func (s *serve) check(command *kong.Context, out *streams) error {
	warnings, err := s.validate()
	if err != nil {
		out.fail(err)
		return exitStatus(exitUsage)
	}
	for _, warning := range warnings {
		out.note("warning: %s", warning)
	}
	if err := refuseUnknownSettings(command); err != nil {
		return err
	}
	return out.print(nil, func(w io.Writer) { fmt.Fprintln(w, "the settings are valid") })
}
