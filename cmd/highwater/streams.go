package main

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/daemon"
	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/guards"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/keyfile"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

// streams is a command's output: results go to Out, and messages to Err.
type streams struct {
	Out, Err io.Writer
	// JSON selects one JSON value instead of text.
	JSON bool
	// Target is the command's guarded store. It is filled into the fence commands that a result or a hint suggests.
	Target guards.Target
	// daemon has the output and the logger of a command that runs until it is stopped, such as serve. It is nil for
	// other commands.
	daemon *daemon.Process
}

// printFlags is embedded by every command that prints a result.
type printFlags struct {
	JSON bool `name:"json" help:"Print JSON. Errors go to stderr as problem details."`
}

// AfterApply is called by kong before the command runs.
func (p printFlags) AfterApply(out *streams) error {
	out.JSON = p.JSON
	return nil
}

// print writes a result: value with --json, and otherwise the output of text.
func (s *streams) print(value any, text func(io.Writer)) error {
	if s.JSON {
		return outputError(writeJSON(s.Out, value))
	}
	var out strings.Builder
	text(&out)
	_, err := io.WriteString(s.Out, printable.Text(s.Target.Complete(out.String())))
	return outputError(err)
}

// outputError wraps an error from printing a result, so that the command fails instead of appearing to succeed. It
// returns nil if err is nil.
func outputError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot print the result: %w", err)
}

// note writes a message for the user, except with --json.
func (s *streams) note(format string, args ...any) {
	if !s.JSON {
		fmt.Fprintln(s.Err, printable.Text(fmt.Sprintf(format, args...)))
	}
}

// fail prints why a command failed.
func (s *streams) fail(err error) {
	if s.JSON {
		// An error that did not come from a node has no problem type (RFC 9457, section 4.2.1).
		problem := wire.Problem{Type: "about:blank", Title: "The command failed", Detail: err.Error()}
		if known, ok := errors.AsType[*lease.Error](err); ok {
			problem = wire.FromError(known)
		}
		if h := hint.Of(err); h != "" && h != problem.Procedure {
			problem.Detail += "; " + h
		}
		writeJSON(s.Err, problem)
		return
	}
	s.note("highwater: %s", errtext.Explain(err))
	if h := remedy(err); h != "" {
		s.note("hint: %s", s.Target.Complete(h))
	}
}

// interrupted is the error of a command that a signal has stopped.
type interrupted struct{ error }

// cancellation matches the text with which Go and the database drivers report a cancelled context.
var cancellation = regexp.MustCompile(`(timeout: )?(context already done: )?context canceled`)

func (e interrupted) Error() string {
	return cancellation.ReplaceAllString(e.error.Error(), "interrupted")
}
func (e interrupted) Unwrap() error { return e.error }

// misused reports a usage error. The error comes last, because operators read the end of the journal.
func (s *streams) misused(err error, command string) {
	s.note(`See "highwater %s--help".`, command)
	if _, ok := errors.AsType[*lease.Error](err); !ok {
		err = hint.With(lease.BadRequest("", "%v", err), "%s", hint.Of(err))
	}
	s.fail(err)
}

// remedy returns the hint to print after err, or "".
func remedy(err error) string {
	var known *lease.Error
	if h := hint.Of(err); h != "" || !errors.As(err, &known) {
		return h
	}
	switch known.Code {
	case lease.CodeUnauthenticated:
		switch {
		case keyfile.FromEnvironment() == "":
			return "set HIGHWATER_API_KEY to a valid API key"
		case setting.APIKey() != "":
			return "HIGHWATER_API_KEY takes precedence; unset it to use HIGHWATER_API_KEY_FILE"
		}
		return "put a valid API key or token into the file that HIGHWATER_API_KEY_FILE names"
	case lease.CodeOutcomeUnknown:
		return "the request may have been applied, or may still be; check before you retry"
	case lease.CodeSequenceExists:
		return "to continue from a higher value, run highwater sequence delete, then start it again"
	default:
		return known.Procedure
	}
}

// writeJSON prints a value on one line. It sorts map keys, so that equal values give equal text.
func writeJSON(w io.Writer, value any) error {
	text, err := json.Marshal(value, json.Deterministic(true))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", printable.Line(string(text)))
	return err
}
