package main

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// This test keeps the table in docs/reference/serve.md equal to the flags.
func TestServeReferenceMatchesTheFlags(t *testing.T) {
	const path = "../../docs/reference/serve.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := regexp.MustCompile(`(?s)<!-- Generated[^\n]*\n(.*)<!-- End`).FindSubmatchIndex(page)
	if at == nil {
		t.Fatal("the page has no comments around the table")
	}
	commands := newParser(t.Context(), &streams{Out: io.Discard, Err: io.Discard}).Model.Children
	serve := commands[slices.IndexFunc(commands, func(n *kong.Node) bool { return n.Name == "serve" })]
	table := flagTable(serve.Flags)
	if *updateDocs {
		err = os.WriteFile(path, slices.Concat(page[:at[2]], []byte(table), page[at[3]:]), 0o644)
	} else if string(page[at[2]:at[3]]) != table {
		err = fmt.Errorf("%s is out of date; run go test ./cmd/highwater -run %s -update-docs", path, t.Name())
	}
	if err != nil {
		t.Error(err)
	}
}

func flagTable(flags []*kong.Flag) string {
	code := regexp.MustCompile(`--[a-z-]+|HIGHWATER_\w+|/debug/\S+`)
	quoted := regexp.MustCompile(`'([^' /]+( \w+)?)'`) // not a SQL string such as 'invoices/'
	escape := strings.NewReplacer("|", `\|`)
	table := "\n| Flag | Default | Meaning |\n|---|---|---|\n"
	for _, flag := range flags {
		if flag.Hidden {
			continue
		}
		usage, value := "--"+flag.Name, ""
		switch {
		case flag.Required:
			value = "required"
		case flag.HasDefault:
			value = "`" + flag.Default + "`"
		}
		if flag.PlaceHolder != "" {
			usage += " " + flag.PlaceHolder
		}
		help := strings.TrimSuffix(flag.Help, " Default: "+flag.Default+".")
		help = quoted.ReplaceAllString(code.ReplaceAllString(help, "`$0`"), "`$1`")
		table += fmt.Sprintf("| `%s` | %s | %s |\n", escape.Replace(usage), value, escape.Replace(help))
	}
	return table + "\n"
}
