//go:build unix

package main

import (
	"strings"

	"github.com/highwater/highwater/chaos"
)

// platformHelp holds the placeholders and texts of fillHelp for commands that compile only on Unix.
var platformHelp = []string{
	"${faults}", strings.Join(chaos.Faults(), ", "),
	"${workloads}", strings.Join(chaos.Workloads(), ", "),
}
