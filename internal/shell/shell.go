// Package shell quotes the arguments of commands that messages suggest.
package shell

import (
	"fmt"
	"regexp"
	"strings"
)

var plain = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// Quote returns text as one word of a POSIX shell.
func Quote(text string) string {
	if plain.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// invisible has the characters that a terminal or package printable would not show as they are.
var invisible = regexp.MustCompile(`[\p{Cf}\p{Zl}\p{Zp}]+`)

// Visible rewrites a word in single quotes, so that it means the same after it was printed and copied.
func Visible(word string) string {
	return invisible.ReplaceAllStringFunc(word, func(text string) string {
		var octal []byte
		for _, b := range []byte(text) {
			octal = fmt.Appendf(octal, `\%o`, b)
		}
		return `'"$(printf '` + string(octal) + `')"'`
	})
}
