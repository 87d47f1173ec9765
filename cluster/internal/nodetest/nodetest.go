// Package nodetest has the helpers that the tests of package cluster and its parts share.
package nodetest

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
)

// Timeout is how long a test waits for an event that must happen, in real or in simulated time.
const Timeout = time.Minute

// Main runs a package's tests. They mostly wait, so by default more run in parallel than there are CPUs.
func Main(m *testing.M) {
	if err := flag.Set("test.parallel", "6"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// WantError fails the test unless every part occurs in err or its hint.
func WantError(t testing.TB, err error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error; want one with %q", parts)
	}
	for _, part := range parts {
		if text := err.Error() + "\n" + hint.Of(err); !strings.Contains(text, part) {
			t.Errorf("error %q lacks %q", text, part)
		}
	}
}

// Log collects what a node logs.
type Log struct{ testkit.Output }

// Wait returns when every part has been logged.
func (l *Log) Wait(t testing.TB, parts ...string) {
	t.Helper()
	for _, part := range parts {
		testkit.Within(t, Timeout, fmt.Sprintf("%q in the log", part), func() error {
			if text := l.String(); !strings.Contains(text, part) {
				return errors.New("it ends with:\n" + testkit.Tail(text))
			}
			return nil
		})
	}
}

// Listen listens on a loopback port at which a stopped node can start again.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", testkit.FreeAddr(t))
	testkit.Must(t, err)
	return l
}
