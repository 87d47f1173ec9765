//go:build unix

package main

import (
	"strings"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/chaos"
)

// platformHelp holds the help variables of commands that compile only on Unix.
var platformHelp = kong.Vars{
	"faults":    strings.Join(chaos.Faults(), ", "),
	"workloads": strings.Join(chaos.Workloads(), ", "),
}
