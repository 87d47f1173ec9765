package kubelet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"time"

	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

// serveAPI serves the routes that the API server calls for kubectl logs and kubectl exec, and returns their port.
func (k *Kubelet) serveAPI() int32 {
	mux := http.NewServeMux()
	handle := func(route string, serve func(w http.ResponseWriter, r *http.Request, id string)) {
		mux.HandleFunc(route+"/{namespace}/{pod}/{container}", func(w http.ResponseWriter, r *http.Request) {
			p := k.find(func(p *pod) bool { return p.Namespace == r.PathValue("namespace") && p.Name == r.PathValue("pod") })
			if p == nil || p.containerID(r.PathValue("container")) == "" {
				http.Error(w, "the container is waiting to start", http.StatusBadRequest)
				return
			}
			serve(w, r, p.containerID(r.PathValue("container")))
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

func serveLogs(w http.ResponseWriter, r *http.Request, id string) {
	args := []string{"logs", id}
	if r.FormValue("follow") == "true" {
		args = append(args, "--follow")
	}
	if lines := r.FormValue("tailLines"); lines != "" {
		args = append(args, "--tail="+lines)
	}
	cmd := exec.CommandContext(r.Context(), "docker", args...)
	cmd.Stdout, cmd.Stderr = flusher{w}, flusher{w}
	cmd.Run() // its errors are part of the output
}

type flusher struct{ w http.ResponseWriter }

func (f flusher) Write(data []byte) (int, error) {
	defer http.NewResponseController(f.w).Flush()
	return f.w.Write(data)
}

func serveExec(w http.ResponseWriter, r *http.Request, id string) {
	options, err := remotecommand.NewOptions(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	remotecommand.ServeExec(w, r, executor{}, "", "", id, r.Form["command"], options, time.Hour,
		remotecommand.DefaultStreamCreationTimeout, remotecommand.SupportedStreamingProtocols)
}

type executor struct{}

func (executor) ExecInContainer(ctx context.Context, _, _, id string, command []string, stdin io.Reader,
	stdout, stderr io.WriteCloser, _ bool, _ <-chan remotecommand.TerminalSize, _ time.Duration,
) error {
	cmd := exec.CommandContext(ctx, "docker", append([]string{"exec", "--interactive", id}, command...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return utilexec.CodeExitError{Err: err, Code: exit.ExitCode()}
	}
	return err
}
