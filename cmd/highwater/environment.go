package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/keyfile"
	"github.com/highwater/highwater/internal/textfile"
)

// serviceLinks matches the variables that Kubernetes sets for a service named highwater.
var serviceLinks = regexp.MustCompile(`_SERVICE_HOST$|_SERVICE_PORT(_|$)|_PORT(_[0-9]|$)`)

// unknownSettings returns the HIGHWATER_ variables that match no flag. A node would otherwise silently ignore a typo.
func unknownSettings(parser *kong.Kong) (unknown []string) {
	known := map[string]bool{"HIGHWATER_API_KEY": true, keyfile.Variable: true, "HIGHWATER_FENCE_KEY": true}
	_ = kong.Visit(parser.Model, func(node kong.Visitable, next kong.Next) error {
		if flag, ok := node.(*kong.Flag); ok {
			for _, name := range flag.Envs {
				known[name] = true
			}
		}
		return next(nil)
	})
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, "HIGHWATER_") && !known[name] && !serviceLinks.MatchString(name) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

// ignoreServiceLink keeps HIGHWATER_PORT=tcp://…, which Kubernetes sets, from being read as --port.
func ignoreServiceLink(parser *kong.Kong) error {
	if !strings.HasPrefix(os.Getenv("HIGHWATER_PORT"), "tcp://") {
		return nil
	}
	return kong.Visit(parser.Model, func(node kong.Visitable, next kong.Next) error {
		if flag, ok := node.(*kong.Flag); ok && flag.Name == "port" {
			flag.Envs, flag.Tag.Envs = nil, nil
		}
		return next(nil)
	})
}

// checkEnvironment refuses variables that would be misread. kong would replace invalid UTF-8, so that two names could
// become one, and would ignore a variable whose name has a byte order mark or a space.
func checkEnvironment() error {
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		switch clean := textfile.CleanSetting(name); {
		case !strings.HasPrefix(clean, "HIGHWATER_"):
		case clean != name:
			return hint.With(fmt.Errorf("%q in the environment: the name must be exactly %s", name, clean),
				"save the environment file without a byte order mark, and without spaces around names")
		case strings.Contains(entry, "\rHIGHWATER_"):
			return hint.With(fmt.Errorf("%s in the environment: contains further settings after a CR", name),
				"save the environment file with LF or CRLF line endings")
		case !utf8.ValidString(entry):
			return fmt.Errorf("%q in the environment: must be valid UTF-8", entry)
		}
	}
	return nil
}

// fromEnvironment reports whether a flag that has a value got it from the environment.
func fromEnvironment(command *kong.Context, flag *kong.Flag) bool {
	return len(flag.Envs) > 0 && !slices.ContainsFunc(command.Path, func(p *kong.Path) bool { return p.Flag == flag })
}

// safetyOverrides are the flags that disable a safety check.
var safetyOverrides = []string{"force", "yes", "drop-marks", "other-cluster"}

// overrideWarnings reports safety overrides that come from the environment, where they are easily forgotten.
func overrideWarnings(command *kong.Context) (warnings []string) {
	for _, flag := range command.Flags() {
		if slices.Contains(safetyOverrides, flag.Name) && !flag.Target.IsZero() && fromEnvironment(command, flag) {
			warnings = append(warnings, fmt.Sprintf("%s in the environment sets --%s", flag.Envs[0], flag.Name))
		}
	}
	return warnings
}
