package conform

import (
	"bytes"
	"context"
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

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

// Database is a Target that runs an owner's SQL.
type Database interface {
	// Exec runs statements in one transaction, in which the tokens are shown before
	// them. Its errors are Target.Write's.
	Exec(ctx context.Context, statements []Statement, tokens ...fence.Token) error
	// Query returns the first column of the first row as text, empty without one.
	Query(ctx context.Context, statement Statement) (string, error)
}

// attemptTimeout bounds one command or request of a path.
const attemptTimeout = time.Minute

// owners is the owner's resource as a target. What the guard keeps is read by
// the kit's own target.
type owners struct {
	Target
	resource string
	read     action
	paths    []path
	http     http.Client
}

// OwnersPaths makes a target of an owner's list of write paths, which is JSON:
//
//	{"read": {"sql": "SELECT amount FROM invoices WHERE 'invoices/' || id = {resource}"},
//	 "paths": [
//	  {"name": "update", "sql": "UPDATE invoices SET amount = {value} WHERE 'invoices/' || id = {resource}"},
//	  {"name": "batch job", "command": ["./batch", "--invoice", "{resource}", "--amount", "{value}"]},
//	  {"name": "service", "http": {"method": "PUT", "url": "http://127.0.0.1:8080/{resource}",
//	    "headers": {"Fencing-Token": "{token}"}, "body": {"amount": "{value:number}"}}}]}
//
// {token}, {resource} and {value} are filled in such that no content of theirs is
// ever read as anything else:
//
//   - sql: as parameters, one transaction for all statements. Where {token} does
//     not occur, the kit shows the token before them. A write without a token
//     leaves out the statements that name it, or, if all do, has null there.
//   - command, a list: within the argument. A string: by a shell, in which they
//     are "$FENCING_TOKEN", "$FENCING_RESOURCE" and "$FENCING_VALUE", which both
//     forms have in their environment. Without a token the variable is not set
//     and the argument is empty. A command that ends with 0 has written.
//   - http: percent-encoded in the URL and in headers. A body that is a string is
//     sent as text, or as a form if a header says so, in which what is filled in is
//     encoded. Another body is JSON: within its strings, where a string that is only
//     {token} or {value:number} becomes a number. Without a token, headers and members
//     of the body that name it are left out, and elsewhere it is empty. 2xx has
//     written.
//
// How the value is read has the same form, or is a string with SQL. What it gives
// must be the value alone, as it was filled in; numbers may differ in their form.
//
// guard is the kit's target, for the marks and the level. Its Close is the
// target's, too.
func OwnersPaths(file []byte, resource string, guard Target) (Target, error) {
	if err := lease.CheckName("--resource", resource); err != nil {
		return nil, err
	}
	_, sql := guard.(Database)
	list, err := parsePaths(file, sql)
	if err != nil {
		return nil, lease.BadRequest("--paths", "%v", err)
	}
	return &owners{Target: guard, resource: resource, read: list.Read.action, paths: list.Paths}, nil
}

// text is an action as it is listed, for the plan.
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

// WritePlan says what a run on owner's paths will do.
func WritePlan(w io.Writer, t Target) {
	o, ok := t.(*owners)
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

// Paths are the names that the list gives.
func (o *owners) Paths() []string {
	var names []string
	for _, p := range o.paths {
		names = append(names, p.Name)
	}
	return names
}

// RaisedBy is the guard's word.
func (o *owners) RaisedBy(ctx context.Context, resource string) (who string, wrote []string, err error) {
	if w, ok := o.Target.(Witness); ok {
		return w.RaisedBy(ctx, resource)
	}
	return "", nil, nil
}

// filling is what is put in place of the placeholders; no token is "".
type filling struct{ token, resource, value string }

// Write writes along one of the owner's paths. There is no holder in them.
func (o *owners) Write(ctx context.Context, name, resource, value string, tokens ...fence.Token) error {
	at := slices.IndexFunc(o.paths, func(p path) bool { return p.Name == name })
	if resource != o.resource || at < 0 || len(tokens) > 1 {
		return fmt.Errorf("%w: path %q, resource %q, %d tokens", errors.ErrUnsupported, name, resource, len(tokens))
	}
	f := filling{resource: resource, value: value}
	if len(tokens) == 1 {
		f.token = strconv.FormatInt(tokens[0].Number, 10)
	}
	a := o.paths[at].action
	switch {
	case a.SQL != "":
		statements, shown := a.fill(f)
		if shown {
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

// Read reads the owner's value.
func (o *owners) Read(ctx context.Context, resource string) (string, error) {
	f := filling{resource: resource}
	switch {
	case o.read.SQL != "":
		statements, _ := o.read.fill(f)
		return o.Target.(Database).Query(ctx, statements[0])
	case o.read.Command != nil:
		return o.read.Command.run(ctx, f)
	}
	return o.send(ctx, o.read.HTTP, f)
}

// fill makes statements with parameters, and says whether they show the token
// themselves.
func (a action) fill(f filling) (statements []Statement, shown bool) {
	values := map[string]any{"resource": f.resource, "value": f.value}
	if f.token != "" {
		values["token"] = f.token
	}
	names := func(t template) bool { return slices.Contains(t.names, "token") }
	all := a.statements
	if shown = slices.ContainsFunc(all, names); shown && f.token == "" {
		if rest := slices.DeleteFunc(slices.Clone(all), names); len(rest) > 0 {
			all = rest
		}
	}
	for _, t := range all {
		statements = append(statements, t.fill(values))
	}
	return statements, shown
}

// into fills placeholders in, each after encode.
func (f filling) into(text string, encode func(string) string) string {
	return strings.NewReplacer("{token}", encode(f.token), "{resource}", encode(f.resource),
		"{value}", encode(f.value), "{value:number}", encode(f.value)).Replace(text)
}

func plain(s string) string { return s }

// run runs a command and returns what it printed.
func (c *command) run(ctx context.Context, f filling) (string, error) {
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
	// Nothing that it has started goes on to write when it is given up.
	platform.SetProcessGroup(cmd)
	cmd.Cancel = func() error { return platform.KillProcessGroup(cmd) }
	cmd.WaitDelay = time.Second
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	var ended *exec.ExitError
	switch {
	case errors.As(err, &ended) && ended.Exited():
		said := strings.ReplaceAll(strings.TrimSpace(stderr.String()), "\n", " / ")
		return "", fmt.Errorf("%w: exit code %d: %s", ErrRefused, ended.ExitCode(), said)
	case err != nil:
		return "", err
	}
	return stdout.String(), nil
}

// fill makes a request.
func (q *request) fill(ctx context.Context, f filling) (*http.Request, error) {
	path, query, hasQuery := strings.Cut(q.URL, "?")
	target := f.into(path, escapeSegments)
	if hasQuery {
		target += "?" + f.into(query, url.QueryEscape)
	}
	body, kind, err := q.fillBody(f)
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
	if kind != "" {
		r.Header.Set("Content-Type", kind)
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

// fillBody makes a request's body, and says what it is unless a header does.
func (q *request) fillBody(f filling) (body []byte, kind string, err error) {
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
	value, _ = f.inside(value)
	body, err = json.Marshal(value)
	return body, "application/json", err
}

// inside fills the strings of a JSON value. It is false for one that names a
// token that is not there.
func (f filling) inside(value any) (any, bool) {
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
		for name, member := range v {
			filled, ok := f.inside(member)
			if v[name] = filled; !ok {
				delete(v, name)
			}
		}
	case []any:
		for i, element := range v {
			v[i], _ = f.inside(element)
		}
	}
	return value, true
}

// escapeSegments percent-encodes a name and leaves its slashes.
func escapeSegments(name string) string {
	segments := strings.Split(name, "/")
	for i, s := range segments {
		segments[i] = url.PathEscape(s)
	}
	return strings.Join(segments, "/")
}

// send sends a request and returns what was answered.
func (o *owners) send(ctx context.Context, q *request, f filling) (string, error) {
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
	said := fmt.Sprintf("%s: %s", resp.Status, bytes.TrimSpace(body))
	switch {
	case resp.StatusCode/100 == 2:
		return string(body), nil
	case resp.StatusCode == http.StatusPreconditionFailed || resp.StatusCode == http.StatusConflict:
		return "", fmt.Errorf("%w: %s", fence.ErrFenced, said)
	case resp.StatusCode == http.StatusPreconditionRequired:
		return "", fmt.Errorf("%w: %s", fence.ErrNoToken, said)
	case resp.StatusCode == http.StatusServiceUnavailable:
		seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After")) // one that is a date is not waited for
		return "", fmt.Errorf("%w: %w", fence.ErrBusy, &lease.Error{Code: lease.CodeDraining, Detail: said,
			RetryAfter: time.Duration(max(seconds, 0)) * time.Second})
	case resp.StatusCode/100 == 4:
		return "", fmt.Errorf("%w: %s", ErrRefused, said)
	}
	return "", errors.New(said)
}
