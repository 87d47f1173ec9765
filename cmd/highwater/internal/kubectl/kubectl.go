// Package kubectl acts on one StatefulSet, its pods and their claims, for highwater recover-kubernetes. It runs the
// user's kubectl, so that their kubeconfig, plugins and proxies apply. It decides nothing.
package kubectl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/version"
)

// container is the name of the nodes' container, in the chart and in the plain manifest.
const container = "highwater"

// requestTimeout only ends the wait for an API server that hangs.
const requestTimeout = 2 * time.Minute

var (
	// ErrForbidden means that the API server has refused a request, so that a retry is futile.
	ErrForbidden = errors.New("forbidden")
	// ErrConflict means that the object has changed since it was read, and that nothing was written.
	ErrConflict = errors.New("conflict")
	// ErrOldImage means that a pod's binary lacks the commands that a recovery runs there.
	ErrOldImage = errors.New("its image is older than " + version.Oldest)

	errNoResponse = errors.New("no response")
)

// ExitError means that a command has run in a pod, and has failed. After any other error, its outcome is unknown.
type ExitError struct {
	Code   int
	Stderr string
}

func (e *ExitError) Error() string {
	return cmp.Or(oneLine(e.Stderr), fmt.Sprint("exit code ", e.Code))
}

// failure is the error of a failed kubectl command. text is what kubectl has printed. kind is the matching sentinel
// error, such as [ErrForbidden], or nil.
type failure struct {
	text string
	kind error
}

func (f failure) Error() string { return f.text }
func (f failure) Unwrap() error { return f.kind }

// Client runs kubectl for one StatefulSet. It is safe for concurrent use.
type Client struct {
	Name, Namespace string // the StatefulSet's name and namespace
}

type object = map[string]any

// pinnedFlags has, for each kubectl verb, the flags that are always passed with kubectl's built-in defaults. A user's
// kuberc file could otherwise change which objects a call sees, or whether and how it changes them. The kuberc is not
// disabled instead, because it can also restrict credential plugins.
var pinnedFlags = map[string][]string{
	"get":    {"--all-namespaces=false", "--selector=", "--field-selector=", "--watch=false"},
	"create": {"--dry-run=none", "--selector=", "--edit=false"},
	"apply":  {"--dry-run=none", "--selector=", "--prune=false"},
	"patch":  {"--dry-run=none"},
	"delete": {"--dry-run=none", "--force=false", "--now=false", "--grace-period=-1"},
	"exec":   {"--tty=false"},
}

// command returns a kubectl command. The first argument must be the verb.
func (c Client) command(ctx context.Context, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, "kubectl", slices.Concat([]string{"--namespace", c.Namespace}, args[:1], pinnedFlags[args[0]], args[1:])...)
	// Stop waiting for kubectl's output a second after it exits: a credential plugin can keep the pipes open.
	command.WaitDelay = time.Second
	return command
}

func (c Client) run(ctx context.Context, limit time.Duration, input []byte, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errNoResponse)
	defer cancel()
	var stdout, stderr bytes.Buffer
	command := c.command(ctx, args...)
	command.Stdin, command.Stdout, command.Stderr = bytes.NewReader(input), &stdout, &stderr
	if err := command.Run(); err != nil {
		return nil, explain(args[0], cmp.Or(context.Cause(ctx), err), stderr.String())
	}
	return stdout.Bytes(), nil
}

// explain returns the error for a failed kubectl command. It classifies the failure by the text on stderr, because kubectl
// exits with 1 for every error of its own.
func explain(verb string, err error, stderr string) error {
	said, _, ran := strings.Cut(stderr, "command terminated with exit code")
	f := failure{text: "kubectl " + verb + ": " + cmp.Or(oneLine(stderr), err.Error())}
	switch exit, exited := errors.AsType[*exec.ExitError](err); {
	case ran && exited && exit.ExitCode() < 128:
		// The command has run in the pod and failed. Exit codes from 128 are excluded: they mean that a signal has
		// killed the command, so its outcome is unknown.
		return &ExitError{exit.ExitCode(), said}
	case strings.Contains(stderr, "(Conflict)"):
		f.kind = ErrConflict
	case strings.Contains(strings.ToLower(stderr), "forbidden"):
		f.kind = ErrForbidden
	}
	return f
}

func oneLine(text string) string {
	return strings.ToValidUTF8(strings.Join(strings.Fields(text), " "), "")
}

// call runs kubectl with any input as JSON, and decodes the output. If kubectl prints nothing, into stays unchanged.
func (c Client) call(ctx context.Context, into any, input object, args ...string) error {
	text, err := json.Marshal(input)
	if err != nil {
		return err
	}
	output, err := c.run(ctx, requestTimeout, text, append(args, "--output=json")...)
	if err != nil || len(output) == 0 {
		return err
	}
	return json.Unmarshal(output, into, json.MatchCaseInsensitiveNames(true))
}

// Exec runs highwater in a pod, and returns its output. It needs a limit, because kubectl hangs if the machine has died.
func (c Client) Exec(ctx context.Context, pod string, limit time.Duration, input []byte, args ...string) ([]byte, error) {
	return c.run(ctx, limit, input, execArgs(pod, input != nil, args...)...)
}

// hasOldImage reports whether a pod's binary is older than [version.Oldest]. It is false if the pod does not report its
// version.
func (c Client) hasOldImage(ctx context.Context, pod string) bool {
	var found struct {
		Version string `json:"version"`
	}
	output, err := c.Exec(ctx, pod, requestTimeout, nil, "version", "--json")
	return err == nil && json.Unmarshal(output, &found) == nil && version.TooOld(found.Version)
}

func execArgs(pod string, stdin bool, args ...string) []string {
	return append([]string{"exec", pod, "--container=" + container, fmt.Sprint("--stdin=", stdin), "--", "highwater"}, args...)
}
