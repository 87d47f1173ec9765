package main

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

const commandsHead = `# Command reference

<!-- Generated from the commands: go test ./cmd/highwater -run TestCommandReference -update-docs -->

This page has the same content as ` + "`highwater COMMAND --help`" + `. See [Command line](cli.md) for environment
variables, output and exit codes.

`

// This test keeps docs/reference/commands.md equal to the commands.
func TestCommandReferenceMatchesTheCommands(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the help differs on Windows")
	}
	const path = "../../docs/reference/commands.md"
	want := commandReference(newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard}).Model.Leaves(true))
	page, err := os.ReadFile(path)
	if *updateDocs {
		err = os.WriteFile(path, []byte(want), 0o644)
	} else if string(page) != want {
		err = fmt.Errorf("%s is out of date; run go test ./cmd/highwater -run %s -update-docs", path, t.Name())
	}
	if err != nil {
		t.Error(err)
	}
}

func commandReference(commands []*kong.Node) string {
	// The flags that list has in common with status are those of every command that calls a cluster.
	flagsOf := func(name string) []*kong.Flag {
		return commands[slices.IndexFunc(commands, func(c *kong.Node) bool { return c.Path() == name })].Flags
	}
	within := func(flags []*kong.Flag) func(*kong.Flag) bool {
		return func(f *kong.Flag) bool {
			return slices.ContainsFunc(flags, func(g *kong.Flag) bool { return f.Name == g.Name && f.Help == g.Help })
		}
	}
	common := slices.DeleteFunc(slices.Clone(flagsOf("list")), func(f *kong.Flag) bool {
		return !within(flagsOf("status"))(f)
	})

	var index, sections strings.Builder
	for _, c := range commands {
		name := c.Path()
		fmt.Fprintf(&index, "| [`%s`](#%s) | %s |\n", name, strings.ReplaceAll(name, " ", "-"), helpCell(c.Help))
		usage := "highwater " + name
		for _, arg := range c.Positional {
			usage += " " + arg.Summary()
		}
		fmt.Fprintf(&sections, "\n## %s\n\n%s\n\n```text\n%s [flags]\n", name, helpCell(c.Help), usage)
		if c.Detail != "" {
			fmt.Fprintf(&sections, "\n%s\n", strings.Trim(c.Detail, "\n"))
		}
		sections.WriteString("```\n")
		if len(c.Positional) > 0 {
			sections.WriteString("\n| Argument | Meaning |\n|---|---|\n")
		}
		for _, arg := range c.Positional {
			fmt.Fprintf(&sections, "| `<%s>` | %s |\n", arg.Name, helpCell(arg.Help))
		}
		flags := slices.Concat(c.AllFlags(true)[1:]...) // the first group has --help and --version
		own := slices.DeleteFunc(slices.Clone(flags), within(common))
		if len(flags)-len(own) < len(common) {
			own = flags
		}
		if name == "serve" {
			sections.WriteString("\nSee [its flags](serve.md#flags).\n")
		} else if len(own) > 0 {
			sections.WriteString(strings.TrimSuffix(flagTable(own), "\n"))
		}
		if len(own) < len(flags) {
			sections.WriteString("\nIt takes the [common flags](#common-flags).\n")
		}
	}
	return commandsHead + "| Command | Purpose |\n|---|---|\n" + index.String() +
		"\n## Common flags\n\nThe commands that call a cluster take these.\n" +
		strings.TrimSuffix(flagTable(common), "\n") + sections.String()
}

// helpCell formats help text for Markdown.
func helpCell(help string) string {
	help = regexp.MustCompile(`--[a-z-]+|HIGHWATER_\w+`).ReplaceAllString(help, "`$0`")
	return strings.NewReplacer("|", `\|`, "\n", " ", "<", "&lt;").Replace(help)
}
