package main

import (
	"context"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/cmd/highwater/internal/apply"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
)

// checkSettings is serve --check for apply, which runs it on a machine with the node's environment. It exits with 0
// whatever the verdict. Other releases of apply depend on its name and output.
type checkSettings struct{}

func (*checkSettings) Run(ctx context.Context, out *streams) error {
	parser := newParser(ctx, out)
	warnings, err := checkEnvironmentOfServe(parser)
	verdict := apply.Verdict{Unknown: unknownSettings(parser), Warnings: warnings}
	if err != nil {
		verdict.Problem = strings.TrimSuffix(errtext.Explain(err)+"; hint: "+remedy(err), "; hint: ")
	}
	return lost(writeJSON(out.Out, verdict))
}

func checkEnvironmentOfServe(parser *kong.Kong) (warnings []string, err error) {
	command, err := parse(parser, []string{"serve", "--check"})
	if err != nil {
		return nil, err
	}
	if warnings, err = checkPaths(command); err != nil {
		return nil, err
	}
	s := command.Selected().Target.Addr().Interface().(*serve)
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
