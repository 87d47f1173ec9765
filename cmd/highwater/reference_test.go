package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/internal/testkit"
)

var updateDocs = flag.Bool("update-docs", false, "write the generated references into the docs")

// commandsMarker ends the part of the page that is written by hand.
const commandsMarker = "<!-- The rest is generated from the commands: go test ./cmd/highwater -run TestCommandReference -update-docs -->\n"

const commandsHead = commandsMarker + `
## Commands

The rest of this page has the same content as ` + "`highwater COMMAND --help`" + `. Arguments are listed in order, with brackets
around optional ones.

`

// This test keeps docs/reference/commands.md equal to the commands.
func TestCommandReferenceMatchesTheCommands(t *testing.T) {
	path := testkit.Path("docs/reference/commands.md")
	page, err := os.ReadFile(path)
	must(t, err)
	head, _, found := strings.Cut(string(page), commandsMarker)
	if !found {
		t.Fatalf("%s lacks the line %q", path, commandsMarker)
	}
	want := head + commandReference(newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard}).Model.Leaves(true))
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
	command := func(name string) *kong.Node {
		return commands[slices.IndexFunc(commands, func(c *kong.Node) bool { return c.Path() == name })]
	}
	within := func(flags []*kong.Flag) func(*kong.Flag) bool {
		return func(f *kong.Flag) bool {
			return slices.ContainsFunc(flags, func(g *kong.Flag) bool { return f.Name == g.Name && f.Help == g.Help })
		}
	}
	// The flags that list has in common with status are those of every command that calls a cluster.
	common := slices.DeleteFunc(slices.Clone(command("list").Flags), func(f *kong.Flag) bool {
		return !within(command("status").Flags)(f)
	})
	target := command("fence status").Positional[0]

	var index, subsets []string
	exceptions := map[string][]string{} // the commands that take each subset of the common flags
	var sections strings.Builder
	for _, c := range commands {
		name := c.Path()
		if group, _, nested := strings.Cut(name, " "); !nested || c.Parent.Children[0] == c {
			index = append(index, fmt.Sprintf("[%s](#%s)", group, strings.ReplaceAll(name, " ", "-")))
		}
		flags := slices.Concat(c.AllFlags(true)[1:]...) // the first group has --help and --version
		if taken := flagNames(common, within(flags)); len(taken) < len(common) {
			subset := cmp.Or(strings.Join(taken, ", "), "none")
			if exceptions[subset] == nil {
				subsets = append(subsets, subset)
			}
			exceptions[subset] = append(exceptions[subset], "`"+name+"`")
		}
		sections.WriteString(commandSection(c, slices.DeleteFunc(flags, within(common)), target))
	}

	page := commandsHead + strings.Join(index, ",\n") + "\n\n## Common flags\n\n" + flagList(common) +
		"\nEvery command takes all of these, except:\n\n| Commands | Common flags |\n|---|---|\n"
	for _, subset := range subsets {
		page += fmt.Sprintf("| %s | %s |\n", strings.Join(exceptions[subset], ", "), subset)
	}
	return page + "\n## Targets\n\n" + helpText(target.Help) + "\n" + sections.String()
}

// commandSection describes a command with its own flags. It links to an argument that equals target.
func commandSection(c *kong.Node, flags []*kong.Flag, target *kong.Positional) string {
	section := fmt.Sprintf("\n## %s\n\n%s\n", c.Path(), helpText(c.Help))
	if c.Path() == "serve" {
		return section + "See [its flags](serve.md#flags).\n"
	}
	if c.Detail != "" {
		section += "\n```text\n" + strings.Trim(c.Detail, "\n") + "\n```\n"
	}
	var list string
	for _, arg := range c.Positional {
		help := helpText(arg.Help)
		if arg.Help == target.Help {
			help = "[Guarded store](#targets)."
		}
		list += fmt.Sprintf("- `%s`: %s\n", arg.Summary(), help)
	}
	if list += flagList(flags); list != "" {
		section += "\n" + list
	}
	return section
}

func flagNames(flags []*kong.Flag, keep func(*kong.Flag) bool) (names []string) {
	for _, flag := range flags {
		if keep(flag) {
			names = append(names, "`--"+flag.Name+"`")
		}
	}
	return names
}

func flagList(flags []*kong.Flag) (list string) {
	for _, flag := range flags {
		if flag.Hidden {
			continue
		}
		var note string
		switch {
		case flag.Required && len(flag.Xor) > 0:
			note = " (" + strings.Join(flagNames(flags, func(f *kong.Flag) bool {
				return slices.Equal(f.Xor, flag.Xor)
			}), " or ") + " is required)"
		case flag.Required:
			note = " (required)"
		case flag.HasDefault:
			note = " (default `" + flag.Default + "`)"
		}
		if len(flag.Envs) == 0 {
			note = strings.Replace(note+" (no environment variable)", ") (", "; ", 1)
		}
		name := flag.Name
		if flag.Tag.Negatable != "" {
			name = "[no-]" + name
		}
		help := helpText(strings.TrimSuffix(flag.Help, " Default: "+flag.Default+"."))
		list += fmt.Sprintf("- `--%s`%s: %s\n", strings.TrimSpace(name+" "+flag.PlaceHolder), note, help)
	}
	return list
}

// helpCode matches flags, variables and quoted commands, but not a SQL string such as 'invoices/'.
var helpCode = regexp.MustCompile(`(--[a-z][a-z0-9-]*|HIGHWATER_\w+|/debug/\S+)|\B'([^' /]+(?: [\w-]+)*)'`)

// helpText formats help for Markdown.
func helpText(help string) string {
	return strings.NewReplacer("\n", " ", "<", "&lt;").Replace(helpCode.ReplaceAllString(help, "`$1$2`"))
}

// This test keeps the list in docs/reference/serve.md equal to the flags.
func TestServeReferenceMatchesTheFlags(t *testing.T) {
	path := testkit.Path("docs/reference/serve.md")
	page, err := os.ReadFile(path)
	must(t, err)
	at := regexp.MustCompile(`(?s)<!-- Generated[^\n]*\n(.*)<!-- End`).FindSubmatchIndex(page)
	if at == nil {
		t.Fatal("the page has no comments around the list")
	}
	commands := newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard}).Model.Children
	serve := commands[slices.IndexFunc(commands, func(n *kong.Node) bool { return n.Name == "serve" })]
	list := "\n" + flagList(serve.Flags) + "\n"
	if *updateDocs {
		err = os.WriteFile(path, slices.Concat(page[:at[2]], []byte(list), page[at[3]:]), 0o644)
	} else if string(page[at[2]:at[3]]) != list {
		err = fmt.Errorf("%s is out of date; run go test ./cmd/highwater -run %s -update-docs", path, t.Name())
	}
	if err != nil {
		t.Error(err)
	}
}
