package conform

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/textfile"
)

// pathFile is the file that OwnersPaths documents.
type pathFile struct {
	Read  readAction `json:"read"`
	Paths []path     `json:"paths"`
}

// action is the SQL, command or HTTP request with which one of the user's write paths writes, or with which the value
// is read back. Exactly one of its exported fields is set.
type action struct {
	SQL     string   `json:"sql,omitzero"`
	Command *command `json:"command,omitzero"`
	HTTP    *request `json:"http,omitzero"`

	statements []template
}

// command is a program with its arguments, or one line for the shell.
type command struct {
	argv []string
	line string
}

func (c *command) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if d.PeekKind() == '"' {
		return json.UnmarshalDecode(d, &c.line)
	}
	return json.UnmarshalDecode(d, &c.argv)
}

// request is an HTTP request.
type request struct {
	Method  string            `json:"method,omitzero"`
	URL     string            `json:"url"`
	Headers map[string]string `json:"headers,omitzero"`
	Body    jsontext.Value    `json:"body,omitzero"`
}

// path is one of the user's write paths.
type path struct {
	Name string `json:"name"`
	action
}

// readAction is an action, or a string that is short for its SQL.
type readAction struct{ action }

func (r *readAction) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if d.PeekKind() == '"' {
		return json.UnmarshalDecode(d, &r.SQL)
	}
	return json.UnmarshalDecode(d, &r.action)
}

// parsePaths reads and validates a path file. Errors name the line and the field.
func parsePaths(file []byte, database bool) (list pathFile, err error) {
	if file, err = textfile.Decode(file); err != nil {
		return list, err
	}
	if err := json.Unmarshal(file, &list, json.RejectUnknownMembers(true)); err != nil {
		return list, explainJSON(file, err)
	}
	bad := func(pointer, format string, args ...any) error {
		d := jsontext.NewDecoder(bytes.NewReader(file))
		for string(d.StackPointer()) != pointer {
			if _, err := d.ReadToken(); err != nil {
				return errorAt(file, 0, format, args...) // the field is missing, so it has no position in the file
			}
		}
		return errorAt(file, d.InputOffset(), format, args...)
	}
	if err := list.Read.check(database, "read"); err != nil {
		return list, bad("/read", "read: %v", err)
	}
	if len(list.Read.statements) > 1 {
		return list, bad("/read", "read: must be one statement")
	}
	if len(list.Paths) == 0 {
		return list, bad("/paths", `paths: must list at least one path, like {"name": "update", "sql": "…"}`)
	}
	for i := range list.Paths {
		p, pointer := &list.Paths[i], fmt.Sprint("/paths/", i)
		if p.Name == "" || slices.ContainsFunc(list.Paths[:i], func(q path) bool { return q.Name == p.Name }) {
			return list, bad(pointer, "paths[%d]: must have a unique name", i)
		}
		if err := p.check(database, "write"); err != nil {
			return list, bad(pointer, "path %q: %v", p.Name, err)
		}
	}
	return list, nil
}

func errorAt(file []byte, offset int64, format string, args ...any) error {
	line := 1 + bytes.Count(file[:min(int(offset), len(file))], []byte("\n"))
	return fmt.Errorf("line %d: %s", line, fmt.Sprintf(format, args...))
}

// explainJSON restates a decoding error without Go's type names.
func explainJSON(file []byte, err error) error {
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return errorAt(file, e.ByteOffset, "invalid JSON: %v", e.Err)
	}
	e, ok := errors.AsType[*json.SemanticError](err)
	if !ok || e.GoType == nil {
		return errorAt(file, 0, "invalid JSON: %v", err)
	}
	problem := "must be an object"
	switch {
	case errors.Is(err, json.ErrUnknownName):
		var names []string
		for _, f := range reflect.VisibleFields(e.GoType) {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
				names = append(names, name)
			}
		}
		problem = "unknown field; expected one of " + strings.Join(names, ", ")
	case e.GoType.Kind() == reflect.String:
		problem = "must be a string"
	case e.GoType.Kind() == reflect.Slice:
		problem = "must be an array"
	}
	field := cmp.Or(strings.TrimPrefix(string(e.JSONPointer), "/"), "top level")
	return errorAt(file, e.ByteOffset, "%s: %s", field, problem)
}

func (a *action) check(database bool, use string) (err error) {
	n := 0
	for _, given := range []bool{a.SQL != "", a.Command != nil, a.HTTP != nil} {
		if given {
			n++
		}
	}
	if n != 1 {
		return errors.New("must have one of sql, command and http")
	}
	switch {
	case a.SQL != "" && !database:
		return errors.New("sql: requires a SQL database")
	case a.SQL != "":
		if a.statements, err = parseSQL(a.SQL); err != nil {
			return fmt.Errorf("sql: %w", err)
		}
	case a.Command != nil:
		if len(a.Command.argv) == 0 && a.Command.line == "" {
			return errors.New("command: must be a list of arguments, or a line for the shell")
		}
	default:
		a.HTTP.Method = cmp.Or(strings.ToUpper(strings.TrimSpace(a.HTTP.Method)),
			map[string]string{"read": http.MethodGet, "write": http.MethodPut}[use])
		if _, err := a.HTTP.fill(context.Background(), substitution{}); err != nil {
			return fmt.Errorf("http: %w", err)
		}
		if use == "write" && !strings.Contains(a.text(), "{token}") {
			return errors.New("http: {token} is required, for example in a Fencing-Token header")
		}
	}
	return nil
}
