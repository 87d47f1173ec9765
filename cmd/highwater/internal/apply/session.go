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
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
)

//go:embed remote/*.sh
var scripts embed.FS

// These are the timeouts of one call of a remote script. They only end the wait for a machine that hangs.
const (
	connectTimeout = 30 * time.Second
	pingTimeout    = 15 * time.Second
	callTimeout    = 2 * time.Minute
	packageTimeout = 10 * time.Minute
)

// keepAliveInterval is how often a session sends a keep-alive. It must stay far below the idle timeout of
// remote/session.sh. An upload reports its progress at the same interval.
const keepAliveInterval = 5 * time.Second

var errNoResponse = errors.New("no response")

// connection runs scripts on one machine, and holds that machine's lock. It is not safe for concurrent use.
//
// One connection stays open for a whole run. That ensures that the run changes the same machine that it has inspected,
// and that the lock ends with the run.
type connection interface {
	// run runs a script and returns its output. It also returns the output if the error is a *scriptError.
	run(context.Context, call) (string, error)
	close()
}

// call describes one run of a script from this package's subdirectory "remote". No shell interprets its arguments, but
// they show in the machine's list of processes, so secrets belong in the input.
type call struct {
	script  string
	args    []string
	input   []byte
	timeout time.Duration // the default is callTimeout
	// uploaded, if set, is called periodically with the number of bytes of the input that have been sent.
	uploaded func(int)
}

// scriptError means that a script has run and failed. If a connection returns any other error, the script's outcome is
// unknown.
type scriptError struct {
	code   int
	stderr string
}

func (e *scriptError) Error() string {
	return cmp.Or(oneLine(e.stderr), fmt.Sprintf("a step exited with %d", e.code))
}

// session is a connection over ssh, to remote/session.sh.
type session struct {
	kill      context.CancelFunc
	stdin     io.WriteCloser
	writing   sync.Mutex    // keeps concurrent writes from splitting a request
	responses chan response // closed when ssh has exited; read stderr and login only after that
	stderr    bytes.Buffer  // what ssh has printed on stderr
	login     string        // what the login shell printed, if remote/session.sh never started
	lost      error
}

type response struct {
	code           int
	stdout, stderr string
}

// connect opens a session on a machine. command, such as an ssh command line, must start bash there and pass its own
// stdin to bash.
func connect(ctx context.Context, command []string) (*session, error) {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	s := &session{kill: kill, responses: make(chan response, 1)}
	ssh := exec.CommandContext(life, command[0], command[1:]...)
	output, stdout := io.Pipe()
	ssh.Stdout, ssh.Stderr = stdout, &s.stderr
	ssh.Cancel = func() error { // SIGTERM lets ssh restore the terminal, if it is asking for a passphrase
		if err := ssh.Process.Signal(syscall.SIGTERM); err != nil {
			return ssh.Process.Kill() // SIGTERM cannot be sent on Windows
		}
		return nil
	}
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
		_ = ssh.Wait() // ssh's stderr says more than its exit code
		stdout.Close()
	}()
	tag := rand.Text()
	go s.readResponses(output, tag)
	greeting, err := s.exchange(ctx, append(script("session"), tag+"\n"...), call{timeout: connectTimeout})
	switch {
	case errors.Is(err, errNoResponse):
		err = fmt.Errorf("%w; if ssh asked about a host key or a password, first make it log in without asking", err)
	case greeting.code != 0:
		s.end()
		err = errors.New("the connection has a terminal, which would corrupt files; use --ssh 'ssh -T', without -tt")
	case err == nil:
		go s.keepAlive(life)
	default:
		// The connection has failed, so end the session. It is still open if ctx was cancelled before anything was
		// sent.
		s.end()
	}
	return s, err
}

// keepAlive sends an empty line periodically, because remote/session.sh exits and releases the machine's lock if its
// input stays idle.
func (s *session) keepAlive(ctx context.Context) {
	for nodeapi.Sleep(ctx, keepAliveInterval) == nil {
		s.send([]byte("\n"), nil, new(atomic.Int64))
	}
}

// send writes a request and its input, and counts the input's bytes in sent. It ignores errors, which occur only if ssh has
// exited.
func (s *session) send(request, input []byte, sent *atomic.Int64) {
	s.writing.Lock()
	defer s.writing.Unlock()
	_, _ = s.stdin.Write(request)
	for part := range slices.Chunk(input, 64<<10) {
		n, _ := s.stdin.Write(part)
		sent.Add(int64(n))
	}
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
	for lines, begun := bufio.NewReader(output), false; ; {
		line, err := lines.ReadString('\n')
		if r, ok := parseResponse(line, tag); ok && err == nil {
			begun, s.login = true, ""
			s.responses <- r
		} else if !begun {
			s.login = oneLine(s.login + " " + line)
		}
		if err != nil {
			return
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

func (s *session) run(ctx context.Context, c call) (string, error) {
	request := fmt.Appendf(nil, "%d %s", len(c.input), base64.StdEncoding.EncodeToString(script(c.script)))
	for _, arg := range c.args {
		request = base64.StdEncoding.AppendEncode(append(request, " :"...), []byte(arg))
	}
	r, err := s.exchange(ctx, append(request, '\n'), c)
	if err == nil && r.code != 0 {
		err = &scriptError{r.code, r.stderr}
	}
	return r.stdout, err
}

// exchange sends a request and the call's input. It ends the session if it gets no response.
func (s *session) exchange(ctx context.Context, request []byte, c call) (response, error) {
	if err := cmp.Or(s.lost, ctx.Err()); err != nil {
		return response{}, err
	}
	var sent atomic.Int64
	go s.send(request, c.input, &sent)
	timeout := cmp.Or(c.timeout, callTimeout)
	expired, tick := time.After(timeout), time.Tick(keepAliveInterval)
	var cause error
	for cause == nil {
		select {
		case r, open := <-s.responses:
			if open {
				return r, nil
			}
			cause = errors.New("the connection was closed")
		case <-tick:
			if c.uploaded != nil {
				c.uploaded(int(sent.Load()))
			}
		case <-expired:
			cause = fmt.Errorf("%w within %v", errNoResponse, timeout)
		case <-ctx.Done():
			cause = ctx.Err()
		}
	}
	s.end()
	if said := oneLine(s.stderr.String()); said != "" {
		cause = errors.New(said)
	}
	if s.login != "" {
		cause = fmt.Errorf("%w; the login printed: %s", cause, s.login)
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

// oneLine returns the end of a program's output, as one line of about 500 bytes at most.
func oneLine(output string) string {
	const most = 500
	line := strings.Join(strings.Fields(output), " ")
	if len(line) > most {
		line = "… " + line[len(line)-most:]
	}
	return strings.ToValidUTF8(line, "")
}
