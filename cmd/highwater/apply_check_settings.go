package main

import (
	"context"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/cmd/highwater/internal/apply"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
)

// checkSettings is the command with which highwater apply tests a node's settings on the node's machine. Unlike serve
// --check, it exits with 0 even if the settings are invalid, and prints the result as JSON. Other releases of apply
// depend on the command's name and output.
type checkSettings struct{}

func (*checkSettings) Run(ctx context.Context, out *streams) error {
	parser := newParser(ctx, out)
	warnings, err := checkEnvironmentOfServe(parser)
	verdict := apply.Verdict{Unknown: unknownSettings(parser), Warnings: warnings}
	if err != nil {
		verdict.Problem = strings.TrimSuffix(errtext.Explain(err)+"; hint: "+remedy(err), "; hint: ")
	}
	return outputError(writeJSON(out.Out, verdict))
}

func checkEnvironmentOfServe(parser *kong.Kong) (warnings []string, err error) {
	command, warnings, err := parseAndCheck(parser, []string{"serve", "--check"})
	if err != nil {
		return nil, err
	}
	more, err := command.Selected().Target.Addr().Interface().(*serve).validate()
	if err != nil {
		return nil, err
	}
	return append(warnings, more...), nil
}
