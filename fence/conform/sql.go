package conform

import (
	"fmt"
	"strings"
)

// Statement is an SQL statement with parameters: Args[i] stands between Parts[i] and Parts[i+1]. A nil argument is
// NULL.
type Statement struct {
	Parts []string
	Args  []any
}

// Text returns the statement with param(n) in place of the nth parameter, counted from 1.
func (s Statement) Text(param func(n int) string) string {
	text := s.Parts[0]
	for i, part := range s.Parts[1:] {
		text += param(i+1) + part
	}
	return text
}

// template is a statement whose parameters are still placeholder names.
type template struct {
	parts []string
	names []string
}

func (t template) fill(values map[string]any) Statement {
	s := Statement{Parts: t.parts, Args: make([]any, len(t.names))}
	for i, name := range t.names {
		s.Args[i] = values[name]
	}
	return s
}

// placeholder returns the name of the placeholder that text begins with, or "".
func placeholder(text string) string {
	for _, name := range []string{"token", "resource", "value"} {
		if strings.HasPrefix(text, "{"+name+"}") {
			return name
		}
	}
	return ""
}

// parseSQL splits SQL into statements and finds the placeholders. They become parameters, so they are not allowed in
// quotes or comments. It recognizes '…', "…", `…`, PostgreSQL's E'…' and $tag$…$tag$, and both kinds of comments.
func parseSQL(sql string) ([]template, error) {
	var all []template
	t := template{parts: []string{""}}
	end := func() {
		if len(t.names) > 0 || strings.TrimSpace(t.parts[0]) != "" {
			all = append(all, t)
		}
		t = template{parts: []string{""}}
	}
	for rest := sql; rest != ""; {
		if name := placeholder(rest); name != "" {
			t.names, t.parts = append(t.names, name), append(t.parts, "")
			rest = rest[len(name)+2:]
			continue
		}
		if rest[0] == ';' {
			end()
			rest = rest[1:]
			continue
		}
		n, err := tokenLength(rest, t.parts[len(t.parts)-1])
		if err != nil {
			return nil, err
		}
		for i := range n {
			if name := placeholder(rest[i:n]); name != "" {
				return nil, fmt.Errorf("{%s} must be outside quotes and comments: it becomes a parameter", name)
			}
		}
		t.parts[len(t.parts)-1] += rest[:n]
		rest = rest[n:]
	}
	end()
	if len(all) == 0 {
		return nil, fmt.Errorf("has no statement")
	}
	return all, nil
}

// tokenLength returns the length of the quoted text or comment that sql begins with, or else 1. before is the text that
// precedes sql.
func tokenLength(sql, before string) (int, error) {
	closed := func(open int, with string) (int, error) {
		end := strings.Index(sql[open:], with)
		if end < 0 {
			return 0, fmt.Errorf("%.20q is not closed", sql)
		}
		return open + end + len(with), nil
	}
	switch {
	case strings.HasPrefix(sql, "--"):
		if end := strings.IndexByte(sql, '\n'); end >= 0 {
			return end, nil
		}
		return len(sql), nil
	case strings.HasPrefix(sql, "/*"):
		return closed(2, "*/")
	case sql[0] == '"' || sql[0] == '`':
		// An escaped (doubled) quote needs no special case: the text is read as two adjacent quoted parts.
		return closed(1, sql[:1])
	case sql[0] == '\'':
		if escapes := strings.HasSuffix(strings.ToUpper(before), "E"); !escapes {
			return closed(1, "'")
		}
		for i := 1; i < len(sql); i++ {
			switch sql[i] {
			case '\\':
				i++
			case '\'':
				return i + 1, nil
			}
		}
		return closed(len(sql), "'")
	case sql[0] == '$':
		tag := 1
		for tag < len(sql) && (sql[tag] == '_' || sql[tag] >= '0' && sql[tag] <= '9' || sql[tag]|0x20 >= 'a' &&
			sql[tag]|0x20 <= 'z' || sql[tag] >= 0x80) {
			tag++
		}
		if tag < len(sql) && sql[tag] == '$' {
			return closed(tag+1, sql[:tag+1])
		}
	}
	return 1, nil
}
