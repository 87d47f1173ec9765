package mysql

import (
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/lease"
)

// reserved holds the keywords that can occur in an expression. A column with such a name needs backquotes.
var reserved = words(`AND AS ASC BETWEEN BINARY BOTH CASE CHAR CHARACTER COLLATE DECIMAL DESC DIV ELSE
	EXISTS FALSE FOR FROM IN INTEGER INTERVAL IS LEADING LIKE MOD NOT NULL OR SELECT SEPARATOR SET THEN
	TRAILING TRUE UNSIGNED USING WHEN XOR`)

// unreserved holds the keywords that can also name a column. They are keywords after an operand, as in INTERVAL 1 DAY,
// and as the first argument of a function in takesUnit.
var (
	unreserved = words(`END ESCAPE SIGNED MICROSECOND DAY HOUR MINUTE MONTH QUARTER SECOND WEEK YEAR
		YEAR_MONTH DAY_HOUR DAY_MINUTE DAY_SECOND
		DAY_MICROSECOND HOUR_MINUTE HOUR_SECOND HOUR_MICROSECOND MINUTE_SECOND MINUTE_MICROSECOND SECOND_MICROSECOND`)
	takesUnit = words(`EXTRACT TIMESTAMPADD TIMESTAMPDIFF`)
)

func words(text string) map[string]bool {
	all := map[string]bool{}
	for w := range strings.FieldsSeq(text) {
		all[w] = true
	}
	return all
}

// sessionDependent matches the functions and operators that depend on time_zone, lc_time_names, default_week_format,
// default_regex_flags or old_passwords. It includes the functions that return a TIME, which gets the current date when
// converted to DATETIME. Each server refuses only some of them in a stored column.
var sessionDependent = regexp.MustCompile(`^(PASSWORD|UNIX_TIMESTAMP|FROM_UNIXTIME|DAYNAME|MONTHNAME|WEEK|TIME|` +
	`MAKETIME|SEC_TO_TIME|TIMEDIFF|ADDTIME|SUBTIME|STR_TO_DATE|REGEXP|RLIKE|REGEXP_(LIKE|INSTR|REPLACE|SUBSTR))$`)

// localizedFormat matches a DATE_FORMAT with a day or month name.
var localizedFormat = regexp.MustCompile(`(?i:date_format).*%[abMW]`)

// bind qualifies the columns of an expression with a trigger's row, OLD or NEW: 'invoices/' || id becomes 'invoices/'
// || NEW.`id`. If it mistakes a word for a column, the server rejects the trigger.
func bind(expression, row string) (bound string, columns []string, err error) {
	refuse := func(format string, args ...any) (string, []string, error) {
		return "", nil, lease.BadRequest("resource", format, args...)
	}
	var b strings.Builder
	column := func(name string) {
		b.WriteString(row + "." + quote(name))
		if !slices.Contains(columns, name) {
			columns = append(columns, name)
		}
	}
	const settings = "must not contain %s, which depends on session settings"
	if localizedFormat.MatchString(expression) {
		return refuse(settings, "a day or month name")
	}
	depth := 0
	kind := false    // the next word names a character set, a collation or a type
	operand := false // the previous token completed an operand
	last := ""       // the previous word
	for rest := expression; rest != ""; {
		c := rest[0]
		n := 1
		switch {
		case c == '\'' || c == '"' || c == '`':
			if n = quoted(rest); n < 0 {
				return refuse("%.20q is not closed", rest)
			}
			if c == '`' {
				column(strings.ReplaceAll(rest[1:n-1], "``", "`"))
				rest, operand = rest[n:], true
				continue
			}
			operand = true
		case c == '#' || strings.HasPrefix(rest, "--") || strings.HasPrefix(rest, "/*"):
			return refuse("must not contain comments")
		case c == '(':
			depth++
			operand = takesUnit[last]
		case c == ')':
			depth--
			if depth < 0 {
				return refuse("has an unmatched closing parenthesis")
			}
			operand = true
		case c == '/':
			return refuse(settings+"; use DIV", "the operator /")
		case c == ';' || c == '@':
			return refuse("must not contain %q", c)
		case c == '.' && len(rest) > 1 && (letter(rest[1]) && !digit(rest[1]) || rest[1] == '`'):
			return refuse("must not qualify columns with a table name")
		case letter(c):
			for n < len(rest) && letter(rest[n]) {
				n++
			}
			word := strings.ToUpper(rest[:n])
			next := strings.TrimLeft(rest[n:], " \t\r\n")
			text := strings.HasPrefix(next, "'") || strings.HasPrefix(next, `"`)
			// The word is the prefix of a literal, and no column, in _utf8mb4'…', x'…' and DATE '…'.
			literal := text && (c == '_' || n == 1 || word == "DATE" || word == "TIMESTAMP")
			call := strings.HasPrefix(next, "(")
			if call && word == "DEFAULT" {
				return refuse("must not contain DEFAULT(), which crashes MariaDB in a trigger")
			}
			if (call || kind || word == "REGEXP" || word == "RLIKE") && sessionDependent.MatchString(word) {
				return refuse(settings, word)
			}
			last = word
			if digit(c) || kind || literal || reserved[word] || unreserved[word] && operand || call {
				operand = !reserved[word] || word == "NULL" || word == "TRUE" || word == "FALSE"
				kind = word == "COLLATE" || word == "USING" || word == "SET" || word == "AS"
				break
			}
			column(rest[:n])
			rest, operand = rest[n:], true
			continue
		case c > ' ':
			operand = false
		}
		b.WriteString(rest[:n])
		rest = rest[n:]
	}
	return b.String(), columns, nil
}

func digit(c byte) bool { return '0' <= c && c <= '9' }

func letter(c byte) bool {
	return digit(c) || c == '_' || c == '$' || 'a' <= c|0x20 && c|0x20 <= 'z' || c >= 0x80
}

// quoted returns the length of the quoted string or name at the start of text, or -1 if it is not closed.
func quoted(text string) int {
	for i := 1; i < len(text); i++ {
		switch {
		case text[i] == '\\' && text[0] != '`':
			i++
		case text[i] == text[0]:
			if i+1 == len(text) || text[i+1] != text[0] {
				return i + 1
			}
			i++
		}
	}
	return -1
}

func quote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// literal quotes s as an SQL string, assuming that NO_BACKSLASH_ESCAPES is off.
func literal(s string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, "'", "''", "\x00", `\0`).Replace(s) + "'"
}
