package guards

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/highwater/highwater/fence/fencehttp"
)

// Disconnected is the error of a seal whose connection to a proxy was refused, could not be opened in time, or broke.
// These failures occur while the proxy restarts.
type Disconnected struct{ Err error }

func (d Disconnected) Error() string { return d.Err.Error() }
func (d Disconnected) Unwrap() error { return d.Err }

func (g httpGuard) seal(ctx context.Context) error {
	return fencehttp.Seal(ctx, &http.Client{Transport: sealTransport{g.remote.HTTP.Transport}}, g.remote.URL)
}

// sealTransport sends seals to a proxy, for a caller that retries them. It returns [Disconnected] for a connection failure
// that the proxy's restart can cause.
type sealTransport struct{ base http.RoundTripper }

func (t sealTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	// Ask the proxy to respond within 10 s, even if it is still waiting for a write with an older token.
	r.Header.Set("Prefer", "wait=10")
	resp, err := t.base.RoundTrip(r)
	if err != nil && isDisconnect(err) {
		err = Disconnected{err}
	}
	return resp, err
}

// isDisconnect reports whether err is a connection failure that a proxy's restart can cause. It excludes failures that
// waiting does not repair, such as an unknown host name or a bad certificate.
func isDisconnect(err error) bool {
	_, socket := errors.AsType[*os.SyscallError](err)
	op, _ := errors.AsType[*net.OpError](err)
	// Count a dial that has timed out, because a proxy that is stopping can leave new connections without a response.
	ignored := op != nil && op.Op == "dial" && op.Timeout()
	return socket || ignored || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed) || strings.Contains(err.Error(), "server closed idle connection") // net/http does not export this error
}
