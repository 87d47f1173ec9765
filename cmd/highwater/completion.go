package main

import (
	"embed"

	"github.com/alecthomas/kong"
	"github.com/willabides/kongplete"
)

// completeCommand is the argument with which the completion scripts call the binary. They pass the command line in
// $COMP_LINE.
const completeCommand = "__complete"

//go:embed completion
var completionScripts embed.FS

type completion struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish."`
}

// Help shows how to load the script.
func (*completion) Help() string {
	return `Add the line for your shell to its startup file:

  eval "$(highwater completion bash)"    # ~/.bashrc
  eval "$(highwater completion zsh)"     # ~/.zshrc, after compinit
  highwater completion fish | source     # ~/.config/fish/config.fish`
}

func (c *completion) Run(out *streams) error {
	script, err := completionScripts.ReadFile("completion/highwater." + c.Shell)
	if err != nil {
		return err
	}
	_, err = out.Out.Write(script)
	return err
}

// printCompletions prints the candidates for the last word of $COMP_LINE, and returns the exit code.
func printCompletions(parser *kong.Kong) (code int) {
	kongplete.Complete(parser, kongplete.WithExitFunc(func(c int) { code = max(code, c) }))
	return code
}
