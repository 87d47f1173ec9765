//go:build unix

package main

import (
	"strings"

	"github.com/highwater/highwater/chaos"
)

// platformHelp lists pairs of a placeholder in the help and the text with which fillHelp replaces it, for commands that
// compile only on Unix.
var platformHelp = []string{
	"${faults}", strings.Join(chaos.Faults(), ", "),
	"${workloads}", strings.Join(chaos.Workloads(), ", "),
}
