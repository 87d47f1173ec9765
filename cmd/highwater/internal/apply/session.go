package apply

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"embed"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

//go:embed remote/*.sh
var scripts embed.FS

// Limits of one step. They only end the wait for a machine that hangs.
const (
	connectTimeout = 30 * time.Second
	pingTimeout    = 15 * time.Second
	stepTimeout    = 2 * time.Minute
	packageTimeout = 10 * time.Minute
)

var errNoResponse = errors.New("no response")

// step is a call of a script in the directory remote. Its arguments travel as data, but show in the machine's list of
// processes, so secrets belong in the input.
type step struct {
	script  string
	args    []string
	input   []byte
	timeout time.Duration // the default is stepTimeout
}

// stepError means that a script has run and failed. After any other error of a session, its outcome is unknown.
type stepError struct {
	code   int
	stderr string
}

func (e *stepError) Error() string {
	return cmp.Or(e.stderr, fmt.Sprintf("a step exited with %d", e.code))
}

// session is the one connection that serves a machine for a whole run. So the machine that was inspected is the one that
// is changed, and its lock cannot outlive the run. It is not safe for concurrent use.
type session struct {
	kill      context.CancelFunc
	stdin     io.WriteCloser
	responses chan response // closed when ssh has exited
	stderr    bytes.Buffer  // of ssh; read it only after that
	lost      error
}

type response struct {
	code           int
	stdout, stderr string
}

// connect runs a command that gives its stdin to bash on a machine.
func connect(ctx context.Context, command []string) (*session, error) {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	s := &session{kill: kill, responses: make(chan response, 1)}
	ssh := exec.CommandContext(life, command[0], command[1:]...)
	output, stdout := io.Pipe()
	ssh.Stdout, ssh.Stderr = stdout, &s.stderr
	ssh.WaitDelay = time.Second // a jump host's ssh, or a shared connection, can keep the pipes open
	var err error
	if s.stdin, err = ssh.StdinPipe(); err == nil {
		err = ssh.Start()
	}
	if err != nil {
		kill()
		return nil, err
	}
	go func() {
		_ = ssh.Wait() // its stderr says more
		stdout.Close()
	}()
	tag := rand.Text()
	go s.readResponses(output, tag)
	greeting, err := s.exchange(ctx, connectTimeout, script("session"), []byte(tag+"\n"))
	switch {
	case errors.Is(err, errNoResponse): // the questions of several ssh processes share one terminal
		err = fmt.Errorf("%w; if ssh asked about a host key or a password, first make it log in without asking", err)
	case greeting.code != 0:
		s.end()
		err = errors.New("the connection has a terminal, which would corrupt files; use --ssh 'ssh -T', without -tt")
	}
	return s, err
}

func script(name string) []byte {
	text, err := scripts.ReadFile("remote/" + name + ".sh")
	if err != nil {
		panic(err)
	}
	return text
}

func (s *session) readResponses(output io.Reader, tag string) {
	defer close(s.responses)
	for lines := bufio.NewReader(output); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		if r, ok := parseResponse(line, tag); ok { // a login script may print too
			s.responses <- r
		}
	}
}

func parseResponse(line, tag string) (_ response, ok bool) {
	fields := strings.Fields(line)
	if len(fields) != 4 || fields[0] != tag {
		return response{}, false
	}
	code, badCode := strconv.Atoi(fields[1])
	stdout, badStdout := base64.StdEncoding.DecodeString(strings.TrimPrefix(fields[2], ":"))
	stderr, badStderr := base64.StdEncoding.DecodeString(strings.TrimPrefix(fields[3], ":"))
	return response{code, string(stdout), string(stderr)}, cmp.Or(badCode, badStdout, badStderr) == nil
}

// run returns what the step has printed, also with a *stepError.
func (s *session) run(ctx context.Context, st step) (string, error) {
	request := fmt.Appendf(nil, "%d %s", len(st.input), base64.StdEncoding.EncodeToString(script(st.script)))
	for _, arg := range st.args {
		request = base64.StdEncoding.AppendEncode(append(request, " :"...), []byte(arg))
	}
	r, err := s.exchange(ctx, cmp.Or(st.timeout, stepTimeout), append(request, '\n'), st.input)
	if err == nil && r.code != 0 {
		err = &stepError{r.code, oneLine(r.stderr)}
	}
	return r.stdout, err
}

// exchange ends the session if it gets no response.
func (s *session) exchange(ctx context.Context, timeout time.Duration, request ...[]byte) (response, error) {
	if err := cmp.Or(s.lost, ctx.Err()); err != nil {
		return response{}, err
	}
	go func() {
		for _, part := range request {
			_, _ = s.stdin.Write(part) // fails only if ssh has exited
		}
	}()
	cause := errors.New("the connection was closed")
	select {
	case r, open := <-s.responses:
		if open {
			return r, nil
		}
	case <-time.After(timeout):
		cause = fmt.Errorf("%w within %v", errNoResponse, timeout)
	case <-ctx.Done():
	}
	s.end()
	if said := oneLine(s.stderr.String()); said != "" {
		cause = errors.New(said)
	}
	s.lost = cmp.Or(ctx.Err(), fmt.Errorf("ssh failed: %w", cause))
	return response{}, s.lost
}

func (s *session) end() {
	s.kill()
	for range s.responses {
	}
}

// close waits a moment for the machine to clean up and release its lock, so that the next run finds it free.
func (s *session) close() {
	s.stdin.Close()
	select {
	case <-s.responses:
	case <-time.After(2 * time.Second):
	}
	s.end()
}

// oneLine returns the end of a program's output.
func oneLine(output string) string {
	const most = 500
	line := strings.Join(strings.Fields(output), " ")
	if len(line) > most {
		line = "… " + line[len(line)-most:]
	}
	return strings.ToValidUTF8(line, "")
}
