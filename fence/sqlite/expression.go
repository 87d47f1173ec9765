package sqlite

import (
	"regexp"
	"slices"
	"strings"
)

// lexeme matches a comment, a string or blob, a quoted name, a number, a word, or an operator.
var lexeme = regexp.MustCompile(`--[^\n]*|(?s:/\*.*?\*/)|[xX]?'(?:[^']|'')*'|"(?:[^"]|"")*"|\[[^\]]*\]|` +
	"`(?:[^`]|``)*`" + `|\.?\d[\w.]*|[\w$[:^ascii:]]+|->>?|\S`)

func isComment(token string) bool {
	return strings.HasPrefix(token, "--") || strings.HasPrefix(token, "/*")
}

// sameSQL reports whether two statements are equal apart from comments and white space, which migration tools alter. It
// also ignores the text hasMarkSuffix, which older triggers lack.
func sameSQL(a, b string) bool {
	tokens := func(s string) []string {
		return slices.DeleteFunc(lexeme.FindAllString(strings.Replace(s, hasMarkSuffix, "", 1), -1), isComment)
	}
	return a == b || slices.Equal(tokens(a), tokens(b))
}

var (
	identifier = regexp.MustCompile(`^(?:[A-Za-z_[:^ascii:]][^']*|(?s:["\[` + "`].+))$")
	// prefixes are the keywords that can stand where an operand is expected, and do not complete an operand.
	prefixes  = []string{"not", "case", "when", "distinct", "from"}
	constants = []string{"null", "true", "false"}
	// suffixes are the keywords that can follow an operand without introducing another operand.
	suffixes    = []string{"not", "null", "isnull", "notnull", "end"}
	comparisons = []string{"=", "<", ">", "is", "in", "between", "case"}
)

// binding is a resource expression rewritten for a trigger.
type binding struct {
	sql      string
	columns  []string // the columns that the expression reads, unquoted
	compares bool     // whether the expression contains a comparison
}

// bind qualifies the columns of a valid expression with row, which is OLD or NEW.
func bind(expression, row string) binding {
	var b binding
	spans := slices.DeleteFunc(lexeme.FindAllStringIndex(expression, -1), func(span []int) bool {
		return isComment(expression[span[0]:])
	})
	copied, previous := 0, ""
	operand := false  // whether the previous token completed an operand
	typeName := false // whether this token is in the type of a CAST
	for i, span := range spans {
		token := expression[span[0]:span[1]]
		word := strings.ToLower(token)
		call := i+1 < len(spans) && expression[spans[i+1][0]] == '('
		b.compares = b.compares || slices.Contains(comparisons, word)
		switch {
		case !identifier.MatchString(token):
			operand = len(token) > 1 && token[0] != '-' || strings.Contains(")0123456789", token)
			typeName = false
		case typeName || previous == "collate":
			operand = true
		case operand:
			operand, typeName = slices.Contains(suffixes, word), word == "as"
		case call || slices.Contains(prefixes, word):
		case slices.Contains(constants, word):
			operand = true
		default:
			b.sql += expression[copied:span[0]] + " " + row + "."
			b.columns = append(b.columns, unquote(token))
			copied, operand = span[0], true
		}
		previous = word
	}
	b.sql += expression[copied:]
	return b
}

func unquote(token string) string {
	switch q := token[:1]; q {
	case "[":
		return token[1 : len(token)-1]
	case `"`, "`":
		return strings.ReplaceAll(token[1:len(token)-1], q+q, q)
	}
	return token
}

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

func literal(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

func literals(values []string, separator string) string {
	var all []string
	for _, v := range values {
		all = append(all, literal(v))
	}
	return strings.Join(all, separator)
}
