package kubectl

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/version"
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

func TestRelayBlamesTheImageOnlyIfItsVersionIsOld(t *testing.T) {
	const script = `#!/bin/sh
case "$*" in *"version --json") echo '{"version":"'"$POD_VERSION"'"}'; exit ;; esac
echo 'highwater: unexpected argument relay' >&2; echo 'command terminated with exit code 2' >&2; exit 2`
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "kubectl"), []byte(script), 0o755))
	t.Setenv("PATH", dir)
	for release, isOld := range map[string]bool{"v0.17.0": true, version.Oldest: false} {
		t.Setenv("POD_VERSION", release)
		if _, err := (Client{"hw", "locks"}).Relay(t.Context(), "hw-0"); err == nil || errors.Is(err, ErrOldImage) != isOld {
			t.Errorf("Relay to a pod with %s returned %v, want an error that blames the image: %t", release, err, isOld)
		}
	}
}

func TestSenderOfAFileExitsOnlyAfterAllOfItHasArrived(t *testing.T) {
	for _, content := range []string{"", "a backup"} {
		synctest.Test(t, func(t *testing.T) {
			input, stdin := io.Pipe()
			d := &download{stdin: stdin}
			d.stderr.WriteString("Warning: of kubectl\n")
			var inTransit bytes.Buffer
			exited := make(chan error, 1)
			go func() {
				exited <- SendFile(strings.NewReader(content), input, &inTransit, downloadStream{d, &d.stderr})
			}()
			for synctest.Wait(); inTransit.Len() > 0; synctest.Wait() {
				if len(exited) > 0 {
					t.Fatalf("SendFile has returned with %d bytes in transit, want it to wait", inTransit.Len())
				}
				_, err := downloadStream{d, &d.stdout}.Write(inTransit.Next(1))
				testkit.Must(t, err)
			}
			if err := <-exited; err != nil || d.stdout.String() != content {
				t.Errorf("SendFile sent %q and returned %v, want %q", &d.stdout, err, content)
			}
		})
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
