package testkit

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/freeport"
)

// FreePort returns an unused loopback port to pass to a server process. A server in the test's own process can listen
// on port 0 instead.
func FreePort(t testing.TB) int {
	t.Helper()
	ports, err := freeport.Pick(1)
	Must(t, err)
	return ports[0]
}

// FreeAddr returns 127.0.0.1 with a [FreePort].
func FreeAddr(t testing.TB) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", FreePort(t))
}
