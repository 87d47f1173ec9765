package kubelet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strconv"
	"time"

	"github.com/creack/pty"
	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

// serveAPI serves the routes that the API server calls for kubectl logs and kubectl exec, and returns their port.
func (k *Kubelet) serveAPI() int32 {
	mux := http.NewServeMux()
	handle := func(route string, serve func(w http.ResponseWriter, r *http.Request, c *container)) {
		mux.HandleFunc(route+"/{namespace}/{pod}/{container}", func(w http.ResponseWriter, r *http.Request) {
			p := k.find(func(p *pod) bool { return p.Namespace == r.PathValue("namespace") && p.Name == r.PathValue("pod") })
			if p == nil || p.container(r.PathValue("container")) == nil {
				http.Error(w, "the container is waiting to start", http.StatusBadRequest)
				return
			}
			serve(w, r, p.container(r.PathValue("container")))
		})
	}
	handle("/containerLogs", serveLogs)
	handle("/exec", serveExec)
	server := httptest.NewTLSServer(mux)
	k.t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return int32(server.Listener.Addr().(*net.TCPAddr).Port)
}

func serveLogs(w http.ResponseWriter, r *http.Request, c *container) {
	if r.FormValue("follow") == "true" {
		select {
		case <-c.exited:
		case <-r.Context().Done():
		}
	}
	text := c.log.String()
	if lines, err := strconv.Atoi(r.FormValue("tailLines")); err == nil {
		text = tail(text, lines) + "\n"
	}
	io.WriteString(w, text)
}

func serveExec(w http.ResponseWriter, r *http.Request, c *container) {
	options, err := remotecommand.NewOptions(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	remotecommand.ServeExec(w, r, executor{c}, "", "", c.id, r.Form["command"], options, time.Hour,
		remotecommand.DefaultStreamCreationTimeout, remotecommand.SupportedStreamingProtocols)
}

type executor struct{ *container }

func (e executor) ExecInContainer(ctx context.Context, _, _, _ string, command []string, stdin io.Reader,
	stdout, stderr io.WriteCloser, tty bool, _ <-chan remotecommand.TerminalSize, _ time.Duration,
) error {
	cmd := e.enter(ctx, command)
	var err error
	if tty {
		err = runInTerminal(cmd, stdin, stdout)
	} else {
		err = runWithPipes(cmd, stdin, stdout, stderr)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return utilexec.CodeExitError{Err: err, Code: exit.ExitCode()}
	}
	return err
}

// runWithPipes returns when the command exits, even if the client keeps stdin open.
func runWithPipes(cmd *exec.Cmd, stdin io.Reader, stdout, stderr io.Writer) error {
	cmd.Stdout, cmd.Stderr = stdout, stderr
	if stdin != nil {
		input, err := cmd.StdinPipe()
		if err != nil {
			return err
		}
		go func() {
			io.Copy(input, stdin)
			input.Close()
		}()
	}
	return cmd.Run()
}

func runInTerminal(cmd *exec.Cmd, stdin io.Reader, stdout io.Writer) error {
	terminal, err := pty.Start(cmd)
	if err != nil {
		return err
	}
	defer terminal.Close()
	if stdin != nil {
		go io.Copy(terminal, stdin)
	}
	io.Copy(stdout, terminal) // fails once the command has exited
	return cmd.Wait()
}
