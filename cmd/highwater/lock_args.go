package main

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// rawArg is an argument with its exact bytes. In a plain string, kong would replace whatever is not UTF-8.
type rawArg string

// Decode is called by kong.
func (a *rawArg) Decode(ctx *kong.DecodeContext) error {
	*a = rawArg(ctx.Scan.Pop().String())
	return nil
}

// commandLine is the rest of the arguments, with their exact bytes.
type commandLine []string

// Decode is called by kong.
func (c *commandLine) Decode(ctx *kong.DecodeContext) error {
	for !ctx.Scan.Peek().IsEOL() {
		*c = append(*c, ctx.Scan.Pop().String())
	}
	return nil
}

// expand returns the program and arguments to run. It accepts "-- COMMAND…", and the two forms of flock(1): "COMMAND…"
// and "-c STRING".
func (c commandLine) expand() (commandLine, error) {
	switch {
	case len(c) == 0 || len(c) == 1 && c[0] == "--":
		return nil, lease.BadRequest("COMMAND", "is required after --")
	case c[0] == "--":
		return c[1:], nil
	case c[0] == "-c" || c[0] == "--command":
		if len(c) != 2 {
			return nil, lease.BadRequest(c[0], "requires exactly one argument, and must come last")
		}
		return commandLine{cmp.Or(os.Getenv("SHELL"), "/bin/sh"), "-c", c[1]}, nil
	case strings.HasPrefix(c[0], "-"):
		return nil, lease.BadRequest("", "unknown flag %s", c[0])
	}
	return c, nil
}

// lookPath finds the executable as a shell does, also through relative entries of PATH.
func (c commandLine) lookPath() (string, error) {
	path, err := exec.LookPath(c[0])
	if err == nil || errors.Is(err, exec.ErrDot) {
		return path, nil
	}
	err = lease.BadRequest("COMMAND", "cannot run %q: %v", c[0], errors.Unwrap(err))
	if strings.Contains(c[0], " ") {
		err = hint.With(err, "to run a shell command, use -c instead of --")
	}
	return "", err
}
