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

// invisible matches the characters that a terminal does not show, or that package printable would escape.
var invisible = regexp.MustCompile(`[\p{Cf}\p{Zl}\p{Zp}]+`)

// Visible takes a single-quoted shell word, and replaces each invisible character in it by a printf substitution that
// produces the character. The word then keeps its meaning when it is printed and copied from a terminal.
func Visible(word string) string {
	return invisible.ReplaceAllStringFunc(word, func(text string) string {
		var octal []byte
		for _, b := range []byte(text) {
			octal = fmt.Appendf(octal, `\%o`, b)
		}
		return `'"$(printf '` + string(octal) + `')"'`
	})
}
