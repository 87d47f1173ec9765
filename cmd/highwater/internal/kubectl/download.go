package kubectl

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"
)

// kubectl exec can lose output that is still in transit when the process in the pod exits. So a download has a
// handshake. The sender reports the file's length on stderr, and then waits for the end of its stdin. The receiver
// closes that stdin once it has received that many bytes.

const lengthLine = "sent %d bytes\n"

// SendFile is the pod's side of [Client.ReadFile].
func SendFile(file, stdin io.Reader, stdout, stderr io.Writer) error {
	length, err := io.Copy(stdout, file)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(stderr, lengthLine, length); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, stdin)
	return err
}

// ReadFile returns a file of a pod. The caller must verify the content: the sender in the image of v0.18.0 exits without
// waiting for the receiver, so the end may be lost.
func (c Client) ReadFile(ctx context.Context, pod string, limit time.Duration, path string) (_ []byte, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errNoResponse)
	defer cancel()
	command := c.command(ctx, execArgs(pod, true, "recover-volumes", "read", path)...)
	d := new(download)
	if d.stdin, err = command.StdinPipe(); err != nil {
		return nil, err
	}
	command.Stdout, command.Stderr = downloadStream{d, &d.stdout}, downloadStream{d, &d.stderr}
	if err := command.Run(); err != nil {
		return nil, explain("exec", cmp.Or(context.Cause(ctx), err), d.stderr.String())
	}
	return d.stdout.Bytes(), nil
}

// download holds the stdin and the collected output of one kubectl exec that runs [SendFile] in a pod.
type download struct {
	mu             sync.Mutex
	stdin          io.Closer
	stdout, stderr bytes.Buffer
}

// isComplete reports whether stdout has the length that the sender has reported. It ignores the other lines of stderr, which
// are kubectl's warnings.
func (d *download) isComplete() bool {
	return bytes.Contains(d.stderr.Bytes(), fmt.Appendf(nil, lengthLine, d.stdout.Len()))
}

// downloadStream collects the stdout or the stderr of a download. Both check for completion after each write, because
// the file's last byte and the line with its length can arrive in either order.
type downloadStream struct {
	*download
	buffer *bytes.Buffer
}

func (s downloadStream) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buffer.Write(p)
	if s.isComplete() {
		_ = s.stdin.Close() // ignore the error: a further warning from kubectl closes stdin a second time
	}
	return len(p), nil
}
