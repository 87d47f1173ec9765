package conform

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// recorder is a database that records the statements that it is given.
type recorder struct {
	Target
	ran    []string
	tokens int
}

func (r *recorder) Exec(_ context.Context, statements []Statement, tokens ...fence.Token) error {
	r.ran, r.tokens = nil, len(tokens)
	for _, s := range statements {
		r.ran = append(r.ran, strings.TrimSpace(s.Text(func(n int) string { return fmt.Sprintf("<%v>", s.Args[n-1]) })))
	}
	return nil
}

func (r *recorder) Query(ctx context.Context, s Statement) (string, error) {
	return "", r.Exec(ctx, []Statement{s})
}

const evil = `it's "x" $(touch pwned) {value} ; -- \`

func TestSQLPathsPassValuesAsParameters(t *testing.T) {
	token := fence.Token{Resource: evil, Number: 42}
	for _, c := range []struct {
		sql           string
		with, without []string
		presented     int // how many tokens the guard's target must present
	}{
		{"update t set v = {value} where r = {resource}", []string{"update t set v = <1> where r = <" + evil + ">"}, []string{"update t set v = <1> where r = <" + evil + ">"}, 1},
		{"select enter({resource}, {token}); update t set v = {value};", []string{"select enter(<" + evil + ">, <42>)", "update t set v = <1>"}, []string{"update t set v = <1>"}, 0},
		{"call save({token}, {value})", []string{"call save(<42>, <1>)"}, []string{"call save(<<nil>>, <1>)"}, 0},
		{`select 'a;b', "c;d", $$e;f$$, $x$;$$;$x$, E'g\';h' -- i;j` + "\n, 'it''s;' /* k;l */ ; select {value}", []string{`select 'a;b', "c;d", $$e;f$$, $x$;$$;$x$, E'g\';h' -- i;j` + "\n, 'it''s;' /* k;l */", "select <1>"}, nil, 1},
	} {
		r := &recorder{}
		target, err := OwnersPaths(fmt.Appendf(nil, `{"read": "select 1", "paths": [{"name": "p", "sql": %q}]}`, c.sql), evil, r)
		if err != nil {
			t.Errorf("%s: %v", c.sql, err)
			continue
		}
		if err := target.Write(t.Context(), "p", evil, "1", token); err != nil || !slices.Equal(r.ran, c.with) || r.tokens != c.presented {
			t.Errorf("%s: %v, ran %q with %d tokens", c.sql, err, r.ran, r.tokens)
		}
		if c.without == nil {
			continue
		}
		if err := target.Write(t.Context(), "p", evil, "1"); err != nil || !slices.Equal(r.ran, c.without) || r.tokens != 0 {
			t.Errorf("%s, without a token: %v, ran %q with %d tokens", c.sql, err, r.ran, r.tokens)
		}
	}
}

func TestInvalidPathFilesAreRejected(t *testing.T) {
	for text, says := range map[string]string{
		`{`: "", `{"read": "select 1"}`: "must list at least one path",
		`{"read": "select 1", "paths": [{"name": "p"}]}`:                                                    "must have one of sql, command and http",
		`{"read": "select 1", "paths": [{"name": "p", "sql": "x", "command": "y"}]}`:                        "must have one of",
		`{"paths": [{"name": "p", "sql": "x"}]}`:                                                            "read: must have one of",
		`{"read": "select 1; select 2", "paths": [{"name": "p", "sql": "x"}]}`:                              "read: must be one statement",
		`{"read": "select 1", "paths": [{"name": "p", "sql": "x", "other": 1}]}`:                            "other",
		`{"read": "select 1", "paths": [{"sql": "x"}]}`:                                                     "paths[0]: must have a unique name",
		`{"read": "select 1", "paths": [{"name": "p", "sql": "x"}, {"name": "p", "sql": "x"}]}`:             "paths[1]: must have a unique name",
		`{"read": "select 1", "paths": [{"name": "p", "sql": "update t set v = '{value}'"}]}`:               "{value} must be outside quotes",
		`{"read": "select 1", "paths": [{"name": "p", "sql": "do $$ {value} $$"}]}`:                         "must be outside",
		`{"read": "select 1", "paths": [{"name": "p", "sql": "select 'open"}]}`:                             "is not closed",
		`{"read": "select 1", "paths": [{"name": "p", "sql": " ; "}]}`:                                      "has no statement",
		`{"read": "select 1", "paths": [{"name": "p", "command": []}]}`:                                     "must be a list of arguments",
		`{"read": "select 1", "paths": [{"name": "p", "http": {"url": "ftp://x/"}}]}`:                       "url: must be like",
		`{"read": "select 1", "paths": [{"name": "p", "http": {"url": "http://x/{resource}"}}]}`:            "{token} is required",
		`{"read": "select 1", "paths": [{"name": "p", "http": {"url": "http://x/", "method": "{token}"}}]}`: "invalid method",
	} {
		_, err := OwnersPaths([]byte(text), "a", &recorder{})
		var e *lease.Error
		if !errors.As(err, &e) || e.Field != "--paths" || !strings.Contains(e.Detail, says) {
			t.Errorf("%s: %v, want %q", text, err, says)
		}
	}
	type other struct{ Target }
	if _, err := OwnersPaths([]byte(`{"read": "select 1", "paths": [{"name": "p", "sql": "x"}]}`), "a", other{}); err == nil || !strings.Contains(err.Error(), "requires a SQL database") {
		t.Errorf("sql for what is no database: %v", err)
	}
}

func TestCommandPathsPassValuesVerbatim(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("FENCING_TOKEN", "7") // must not be inherited
	for _, command := range []string{
		`["sh", "-c", "printf '%s|%s|%s|%s' \"$1\" \"$2\" \"$3\" \"${FENCING_TOKEN-none}\" > out", "sh", "{token}", "{resource}", "{value}"]`,
		`"printf '%s|%s|%s|%s' {token} {resource} {value} \"${FENCING_TOKEN-none}\" > out"`,
		`"printf '%s|%s|%s|%s' \"$FENCING_TOKEN\" \"$FENCING_RESOURCE\" \"$FENCING_VALUE\" \"${FENCING_TOKEN-none}\" > out"`,
	} {
		target, err := OwnersPaths(fmt.Appendf(nil, `{"read": {"command": "printf ' %%s ' {resource}"}, "paths": [
			{"name": "p", "command": %s}, {"name": "no", "command": "echo one >&2; echo two >&2; exit 3"}, {"name": "gone", "command": ["./nothing"]}]}`, command), evil, &recorder{})
		if err != nil {
			t.Fatal(err)
		}
		for number, want := range map[int64]string{42: "42|" + evil + "|`v`|42", 0: "|" + evil + "|`v`|none"} {
			var tokens []fence.Token
			if number > 0 {
				tokens = []fence.Token{{Resource: evil, Number: number}}
			}
			if err := target.Write(t.Context(), "p", evil, "`v`", tokens...); err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile("out"); err != nil || string(got) != want {
				t.Errorf("%s: %q, %v; want %q", command, got, err, want)
			}
		}
		if value, err := target.Read(t.Context(), evil); err != nil || value != " "+evil+" " {
			t.Errorf("read %q, %v", value, err)
		}
		if err := target.Write(t.Context(), "no", evil, "1"); !errors.Is(err, ErrRefused) || err.Error() != "refused: exit code 3: one / two" {
			t.Errorf("refused: %v", err)
		}
		if err := target.Write(t.Context(), "gone", evil, "1"); err == nil || isRejection(err) {
			t.Errorf("a command that is not there: %v", err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "pwned")); err == nil {
		t.Error("a name was run")
	}
}

func TestHTTPPathsEncodeValues(t *testing.T) {
	var got string
	status := http.StatusOK
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got = fmt.Sprintf("%s %s token=%s resource=%s %s", r.Method, r.RequestURI, r.Header.Get("Fencing-Token"), r.Header.Get("Fencing-Resource"), body)
		w.WriteHeader(status)
		io.WriteString(w, " said ")
	}))
	defer s.Close()
	target, err := OwnersPaths(fmt.Appendf(nil, `{"read": {"http": {"url": "%[1]s/{resource}"}}, "paths": [{"name": "p", "http": {
		"url": "%[1]s/a/{resource}?q={resource}&v={value}",
		"headers": {"Fencing-Token": "{token}", "Fencing-Resource": "{resource}"},
		"body": {"amount": "{value:number}", "text": "{value}", "note": "of {resource}", "token": "{token}", "list": ["{value}", 1]}}}]}`, s.URL), `b/it's "x"?&%`, &recorder{})
	if err != nil {
		t.Fatal(err)
	}
	const name = `b/it's "x"?&%`
	if err := target.Write(t.Context(), "p", name, "1001", fence.Token{Resource: name, Number: 42}); err != nil {
		t.Fatal(err)
	}
	const path = `/a/b/it%27s%20%22x%22%3F&%25?q=b%2Fit%27s+%22x%22%3F%26%25&v=1001`
	const resource = `b/it%27s%20%22x%22%3F&%25`
	for _, want := range []string{"PUT " + path, " token=42 resource=" + resource + " ", `"amount":1001`, `"text":"1001"`, `"note":"of b/it's \"x\"?&%"`, `"token":42`, `"list":["1001",1]`} {
		if !strings.Contains(got, want) {
			t.Errorf("sent %s\nwithout %s", got, want)
		}
	}
	if err := target.Write(t.Context(), "p", name, `x", "admin": true`); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(got, `"token"`) || !strings.Contains(got, "token= ") || !strings.Contains(got, `"amount":"x\", \"admin\": true"`) {
		t.Errorf("without a token, with quotes in the value: %s", got)
	}
	if value, err := target.Read(t.Context(), name); err != nil || value != " said " || !strings.HasPrefix(got, "GET /b/it%27s") {
		t.Errorf("read %q, %v, by %s", value, err, got)
	}
	for code, want := range map[int]error{412: fence.ErrFenced, 409: fence.ErrFenced, 428: fence.ErrNoToken, 503: fence.ErrBusy, 403: ErrRefused, 400: ErrRefused} {
		status = code
		if err := target.Write(t.Context(), "p", name, "1"); !errors.Is(err, want) {
			t.Errorf("%d: %v, want %v", code, err, want)
		}
	}
	status = 500
	if err := target.Write(t.Context(), "p", name, "1"); err == nil || isRejection(err) {
		t.Errorf("500: %v", err)
	}
}
