package kubectl

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// The texts are those of kubectl 1.34. test/kubernetes/chart runs the real one.
func TestOnlyACommandThatHasRunFailsWithAnExitError(t *testing.T) {
	for _, c := range []struct {
		code   int
		stderr string
		kind   error
		ran    bool
	}{
		{1, "highwater: cannot recover this node\ncommand terminated with exit code 1", nil, true},
		{1, "highwater: forbidden\ncommand terminated with exit code 1", nil, true},
		{137, "command terminated with exit code 137", nil, false},
		{2, "highwater: unexpected argument relay\ncommand terminated with exit code 2", ErrOldImage, false},
		{1, `Error from server (Forbidden): pods "a" is forbidden: User "b" cannot create resource "pods/exec"`, ErrForbidden, false},
		{1, `Error from server (Conflict): Operation cannot be fulfilled on statefulsets.apps "a"`, ErrConflict, false},
		{1, "error: error dialing backend: connection reset by peer", nil, false},
	} {
		err := explain("exec", exec.Command("sh", "-c", fmt.Sprint("exit ", c.code)).Run(), c.stderr)
		_, ran := errors.AsType[*ExitError](err)
		if ran != c.ran || c.kind != nil && !errors.Is(err, c.kind) || c.kind == nil && errors.Unwrap(err) != nil {
			t.Errorf("explain(%q) = %#v, want the kind %v, and an ExitError: %t", c.stderr, err, c.kind, c.ran)
		}
	}
}

func TestRelayPresentsThePodsKeyToAVerifiedNode(t *testing.T) {
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Authorization"), " ", r.URL.EscapedPath())
	}))
	defer node.Close()
	address, err := url.Parse(node.URL)
	testkit.Must(t, err)
	for _, trusted := range []bool{true, false} {
		ours, theirs := net.Pipe()
		trust, served := node.Client().Transport.(*http.Transport).TLSClientConfig.Clone(), make(chan error)
		if !trusted {
			trust.RootCAs = nil
		}
		go func() { served <- ServeRelay(theirs, theirs, address, trust, "secret") }()
		relay, err := openRelay(t.Context(), ours)
		testkit.Must(t, err)
		request, err := http.NewRequest(http.MethodGet, "http://localhost/v1/sequences/a%2Fb", nil)
		testkit.Must(t, err)
		request.Header.Set("Authorization", "Bearer relayed")
		response, err := relay.RoundTrip(request)
		testkit.Must(t, err)
		body, _ := io.ReadAll(response.Body)
		if reached := string(body) == "Bearer secret /v1/sequences/a%2Fb"; reached != trusted || !trusted && response.StatusCode != http.StatusBadGateway {
			t.Errorf("with a trusted certificate: %t, the relay responded with %s, %q", trusted, response.Status, body)
		}
		relay.Close()
		testkit.Must(t, <-served)
	}
}
