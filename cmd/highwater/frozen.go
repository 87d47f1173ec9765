package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/internal/shell"
)

func printFoundFrozen(w io.Writer, f survey.FrozenSequences) {
	printFrozen(w, f.Frozen)
	if f.Failure != "" {
		fmt.Fprintln(w, "could not check for frozen sequences:", f.Failure)
	}
}

func printFrozen(w io.Writer, sequences []string) {
	for _, name := range sequences {
		fmt.Fprintf(w, "frozen: %s; restart it above every value it may have issued: highwater sequence start %s N\n",
			name, shell.Visible("'"+strings.ReplaceAll(name, "'", `'\''`)+"'"))
	}
}
