package apply

import (
	"errors"
	"strings"
	"unicode"
)

// SSH is the command that connects to a machine, as words.
type SSH []string

// ParseSSH splits a command at white space outside single or double quotes. It expands nothing, and a backslash is an
// ordinary character, as in a Windows path.
func ParseSSH(text string) (words SSH, _ error) {
	var word strings.Builder
	var quote rune
	begun := false
	for _, r := range text + " " {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote, begun = r, true
		case quote != 0 || !unicode.IsSpace(r):
			word.WriteRune(r)
			begun = true
		case begun:
			words, begun = append(words, word.String()), false
			word.Reset()
		}
	}
	if quote != 0 || len(words) == 0 || words[0] == "" {
		return nil, errors.New("must be a command that closes its quotes, such as 'ssh -l root'")
	}
	return words, nil
}

// command returns the words that run bash on a node's machine.
func (s SSH) command(id, host string, sudo bool) (words []string) {
	placeholders, named := strings.NewReplacer("{id}", id, "{host}", host), false
	for _, word := range s {
		words = append(words, placeholders.Replace(word))
		named = named || strings.Contains(word, "{id}") || strings.Contains(word, "{host}")
	}
	if !named {
		words = append(words, host)
	}
	if sudo {
		words = append(words, "sudo", "-n")
	}
	return append(words, "bash")
}
