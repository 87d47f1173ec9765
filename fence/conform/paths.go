package conform

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

// Database is a Target that can run the user's SQL.
type Database interface {
	// Exec presents the tokens and runs the statements, in one transaction. Its errors are Target.Write's.
	Exec(ctx context.Context, statements []Statement, tokens ...fence.Token) error
	// Query returns the first column of the first row as text, or "" if there is no row.
	Query(ctx context.Context, statement Statement) (string, error)
}

// attemptTimeout limits each command or HTTP request that the user has listed as a way to read or write the resource.
const attemptTimeout = time.Minute

// userPaths is a Target whose reads and writes use the user's paths. Everything else goes to the guard's Prober.
type userPaths struct {
	Target
	resource string
	read     action
	paths    []path
	http     http.Client
}

// OwnersPaths returns a target that writes to one resource on the user's write paths, which file lists in JSON:
//
//	{"read": {"sql": "SELECT amount FROM invoices WHERE 'invoices/' || id = {resource}"},
//	 "paths": [
//	  {"name": "update", "sql": "UPDATE invoices SET amount = {value} WHERE 'invoices/' || id = {resource}"},
//	  {"name": "batch job", "command": ["./batch", "--invoice", "{resource}", "--amount", "{value}"]},
//	  {"name": "service", "http": {"method": "PUT", "url": "http://127.0.0.1:8080/{resource}",
//	    "headers": {"Fencing-Token": "{token}"}, "body": {"amount": "{value:number}"}}}]}
//
// The placeholders {token}, {resource} and {value} are substituted so that their content is never interpreted:
//
//   - sql: they become parameters, and all statements run in one transaction. If {token} does not occur, the guard's
//     target presents the token first. A write without a token omits the statements that use it or, if all do, passes
//     NULL.
//   - command: in a list, they are substituted within each argument. A string is run by a shell, in which they become
//     "$FENCING_TOKEN", "$FENCING_RESOURCE" and "$FENCING_VALUE". Both forms get these variables. Without a token,
//     the variable is unset and the placeholder is empty. Exit code 0 means that the command wrote.
//   - http: they are percent-encoded in the URL and in headers. A string body is sent as text, or as a form if the
//     Content-Type says so. Any other body is JSON, in which a string that is exactly {token} or {value:number} becomes
//     a number. Without a token, headers and JSON fields that use it are omitted, and elsewhere it is empty. A 2xx
//     status means that the request wrote.
//
// "read" has the same form as a path, or is a string of SQL. It must return only the value. The format of a number
// may differ from what was written.
//
// guard is the Prober of the guard's package. It supplies the marks and the level, and Close closes it. If it is an
// http.RoundTripper, it also sends the requests of the http paths.
func OwnersPaths(file []byte, resource string, guard Target) (Target, error) {
	if err := lease.CheckName("--resource", resource); err != nil {
		return nil, err
	}
	_, sql := guard.(Database)
	list, err := parsePaths(file, sql)
	if err != nil {
		return nil, lease.BadRequest("--paths", "%v", err)
	}
	paths := &userPaths{Target: guard, resource: resource, read: list.Read.action, paths: list.Paths}
	paths.http.Transport, _ = guard.(http.RoundTripper)
	return paths, nil
}

// text describes an action for WritePlan.
func (a action) text() string {
	switch {
	case a.SQL != "":
		return "sql: " + a.SQL
	case a.Command != nil && a.Command.line != "":
		return "command: " + a.Command.line
	case a.Command != nil:
		return fmt.Sprintf("command: %q", a.Command.argv)
	}
	text := "http: " + a.HTTP.Method + " " + a.HTTP.URL
	for _, name := range slices.Sorted(maps.Keys(a.HTTP.Headers)) {
		text += ", " + name + ": " + a.HTTP.Headers[name]
	}
	if len(a.HTTP.Body) > 0 {
		text += ", " + string(a.HTTP.Body)
	}
	return text
}

// WritePlan describes what a run will do to a target from [OwnersPaths]. For other targets it writes nothing.
func WritePlan(w io.Writer, t Target) {
	o, ok := t.(*userPaths)
	if !ok {
		return
	}
	fmt.Fprintf(w, "This check writes numbers starting at 1001 to %s only, using these paths:\n",
		printable.Line(o.resource))
	for _, p := range o.paths {
		fmt.Fprintf(w, "  %s: %s\n", printable.Line(p.Name), printable.Text(p.text()))
	}
	fmt.Fprintf(w, "It reads the value with\n  %s\nand restores it at the end, even if interrupted.\n",
		printable.Text(o.read.text()))
	fmt.Fprintf(w, "It acquires the lease of %s and raises its mark.\n",
		printable.Line(o.resource))
}

// Paths implements Target.
func (o *userPaths) Paths() []string {
	var names []string
	for _, p := range o.paths {
		names = append(names, p.Name)
	}
	return names
}

// RaisedBy implements Witness, if the guard's Prober does.
func (o *userPaths) RaisedBy(ctx context.Context, resource string) (who string, wrote []string, err error) {
	if w, ok := o.Target.(Witness); ok {
		return w.RaisedBy(ctx, resource)
	}
	return "", nil, nil
}

// substitution has the values for the placeholders {token}, {resource} and {value} in the user's write paths. token is
// empty in a write without a token.
type substitution struct{ token, resource, value string }

// Write implements Target. A write path gets only the token's number through {token}, because there is no placeholder
// for the holder.
func (o *userPaths) Write(ctx context.Context, name, resource, value string, tokens ...fence.Token) error {
	at := slices.IndexFunc(o.paths, func(p path) bool { return p.Name == name })
	if resource != o.resource || at < 0 || len(tokens) > 1 {
		return fmt.Errorf("%w: path %q, resource %q, %d tokens", errors.ErrUnsupported, name, resource, len(tokens))
	}
	f := substitution{resource: resource, value: value}
	if len(tokens) == 1 {
		f.token = strconv.FormatInt(tokens[0].Number, 10)
	}
	a := o.paths[at].action
	switch {
	case a.SQL != "":
		statements, presentsToken := a.fill(f)
		if presentsToken {
			tokens = nil
		}
		return o.Target.(Database).Exec(ctx, statements, tokens...)
	case a.Command != nil:
		_, err := a.Command.run(ctx, f)
		return err
	}
	_, err := o.send(ctx, a.HTTP, f)
	return err
}

// Read implements Target.
func (o *userPaths) Read(ctx context.Context, resource string) (string, error) {
	f := substitution{resource: resource}
	switch {
	case o.read.SQL != "":
		statements, _ := o.read.fill(f)
		return o.Target.(Database).Query(ctx, statements[0])
	case o.read.Command != nil:
		return o.read.Command.run(ctx, f)
	}
	return o.send(ctx, o.read.HTTP, f)
}

func usesToken(t template) bool { return slices.Contains(t.names, "token") }

// fill returns an action's SQL statements with the placeholders' values as arguments. presentsToken reports whether the
// SQL uses {token}, and so presents the token itself.
func (a action) fill(f substitution) (statements []Statement, presentsToken bool) {
	values := map[string]any{"resource": f.resource, "value": f.value}
	if f.token != "" {
		values["token"] = f.token
	}
	all := a.statements
	if presentsToken = slices.ContainsFunc(all, usesToken); presentsToken && f.token == "" {
		if rest := slices.DeleteFunc(slices.Clone(all), usesToken); len(rest) > 0 {
			all = rest
		}
	}
	for _, t := range all {
		statements = append(statements, t.fill(values))
	}
	return statements, presentsToken
}

// into replaces {token}, {resource} and {value} in text by their values, each passed through encode.
func (f substitution) into(text string, encode func(string) string) string {
	return strings.NewReplacer("{token}", encode(f.token), "{resource}", encode(f.resource),
		"{value}", encode(f.value), "{value:number}", encode(f.value)).Replace(text)
}

func plain(s string) string { return s }

// run runs a command and returns its standard output.
func (c *command) run(ctx context.Context, f substitution) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	argv := []string{"/bin/sh", "-c", strings.NewReplacer(
		"{token}", `"$FENCING_TOKEN"`, "{resource}", `"$FENCING_RESOURCE"`, "{value}", `"$FENCING_VALUE"`).Replace(c.line)}
	if c.line == "" {
		argv = make([]string, len(c.argv))
		for i, arg := range c.argv {
			argv[i] = f.into(arg, plain)
		}
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "FENCING_") })
	cmd.Env = append(cmd.Env, "FENCING_RESOURCE="+f.resource, "FENCING_VALUE="+f.value)
	if f.token != "" {
		cmd.Env = append(cmd.Env, "FENCING_TOKEN="+f.token)
	}
	// After a timeout, no child process may be left to write.
	platform.SetProcessGroup(cmd)
	cmd.Cancel = func() error { return platform.KillProcessGroup(cmd) }
	cmd.WaitDelay = time.Second
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit) && exit.Exited():
		message := strings.ReplaceAll(strings.TrimSpace(stderr.String()), "\n", " / ")
		return "", fmt.Errorf("%w: exit code %d: %s", ErrRefused, exit.ExitCode(), message)
	case err != nil:
		return "", err
	}
	return stdout.String(), nil
}

// fill builds the HTTP request.
func (q *request) fill(ctx context.Context, f substitution) (*http.Request, error) {
	path, query, hasQuery := strings.Cut(q.URL, "?")
	target := f.into(path, escapeSegments)
	if hasQuery {
		target += "?" + f.into(query, url.QueryEscape)
	}
	body, contentType, err := q.fillBody(f)
	if err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, q.Method, target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if (r.URL.Scheme != "http" && r.URL.Scheme != "https") || r.URL.Host == "" {
		return nil, fmt.Errorf("url: must be like http://127.0.0.1:8080/{resource}")
	}
	if contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	for name, text := range q.Headers {
		if f.token == "" && strings.Contains(text, "{token}") {
			continue
		}
		r.Header.Set(name, f.into(text, escapeSegments))
	}
	return r, nil
}

const formType = "application/x-www-form-urlencoded"

// fillBody returns the request's body and its default Content-Type.
func (q *request) fillBody(f substitution) (body []byte, contentType string, err error) {
	if len(q.Body) == 0 {
		return nil, "", nil
	}
	var value any
	if err := json.Unmarshal(q.Body, &value); err != nil {
		return nil, "", err
	}
	if text, ok := value.(string); ok {
		encode := plain
		for name, value := range q.Headers {
			if strings.EqualFold(name, "Content-Type") && strings.HasPrefix(value, formType) {
				encode = url.QueryEscape
			}
		}
		return []byte(f.into(text, encode)), "text/plain; charset=utf-8", nil
	}
	value, _ = f.intoJSON(value)
	body, err = json.Marshal(value)
	return body, "application/json", err
}

// intoJSON substitutes within the strings of a JSON value. It returns false for a string that uses a missing token.
func (f substitution) intoJSON(value any) (any, bool) {
	switch v := value.(type) {
	case string:
		if f.token == "" && strings.Contains(v, "{token}") {
			return nil, false
		}
		number := map[string]string{"{token}": f.token, "{value:number}": f.value}[v]
		if n := jsontext.Value(number); n.IsValid() && n.Kind() == '0' {
			return n, true
		}
		return f.into(v, plain), true
	case map[string]any:
		for name, field := range v {
			filled, ok := f.intoJSON(field)
			v[name] = filled
			if !ok {
				delete(v, name)
			}
		}
	case []any:
		for i, element := range v {
			v[i], _ = f.intoJSON(element)
		}
	}
	return value, true
}

// escapeSegments percent-encodes a name, except for its slashes.
func escapeSegments(name string) string {
	segments := strings.Split(name, "/")
	for i, s := range segments {
		segments[i] = url.PathEscape(s)
	}
	return strings.Join(segments, "/")
}

// send sends a request and returns the response's body.
func (o *userPaths) send(ctx context.Context, q *request, f substitution) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	r, err := q.fill(ctx, f)
	if err != nil {
		return "", err
	}
	resp, err := o.http.Do(r)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return "", err
	}
	message := fmt.Sprintf("%s: %s", resp.Status, bytes.TrimSpace(body))
	switch {
	case resp.StatusCode/100 == 2:
		return string(body), nil
	case resp.StatusCode == http.StatusPreconditionFailed || resp.StatusCode == http.StatusConflict:
		return "", fmt.Errorf("%w: %s", fence.ErrFenced, message)
	case resp.StatusCode == http.StatusPreconditionRequired:
		return "", fmt.Errorf("%w: %s", fence.ErrNoToken, message)
	case resp.StatusCode == http.StatusServiceUnavailable:
		seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After")) // a date is ignored
		return "", fmt.Errorf("%w: %w", fence.ErrBusy, &lease.Error{Code: lease.CodeDraining, Detail: message,
			RetryAfter: time.Duration(max(seconds, 0)) * time.Second})
	case resp.StatusCode/100 == 4:
		return "", fmt.Errorf("%w: %s", ErrRefused, message)
	}
	return "", errors.New(message)
}
