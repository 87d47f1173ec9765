package main

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/alecthomas/kong"
)

// This test keeps the list in docs/reference/serve.md equal to the flags.
func TestServeReferenceMatchesTheFlags(t *testing.T) {
	const path = "../../docs/reference/serve.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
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
