// Package scripttest alters a printed guard script in the ways that migration tools, editors and Git do.
package scripttest

import (
	"regexp"
	"strings"
)

// Rewrites holds each alteration by name.
var Rewrites = map[string]func(script string) string{
	"CRLF":                  func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
	"without comment lines": replace(`(?m)^[ \t]*--.*\n`, ""),
	"without any comments":  replace(`(?m)(^|[ \t])-- .*$`, ""),
	"trimmed":               replace(`[ \t]*\n\s*`, "\n"),
	"indented":              replace(`(?m)^`, "\t"), // as in a heredoc
}

func replace(pattern, with string) func(string) string {
	re := regexp.MustCompile(pattern)
	return func(s string) string { return re.ReplaceAllString(s, with) }
}
