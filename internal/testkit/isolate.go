package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// isolate is a shell script that runs its arguments in new namespaces without network access, after the commands in
// $ISOLATED_SETUP. It runs go list first, outside them, to download the modules that building highwater needs.
const isolate = `go list -C "$ISOLATED_ROOT" -deps ./cmd/highwater > /dev/null
exec unshare --map-root-user --net --pid --mount-proc --kill-child sh -ec '
	ip link set lo up
	eval "$ISOLATED_SETUP"
	TESTS_ISOLATED=1 "$@"' sh "$@"`

// Isolated is a TestMain that runs the tests in namespaces where only loopback exists, so that no tool can reach a real
// service. Every port is free there, and all processes end with the tests. setup is a shell script that runs there first.
func Isolated(m *testing.M, setup string) {
	if os.Getenv("TESTS_ISOLATED") != "" {
		os.Exit(m.Run())
	}
	sh, err := exec.LookPath("sh")
	if err == nil {
		err = syscall.Exec(sh, append([]string{"sh", "-ec", isolate, "sh"}, os.Args...), append(os.Environ(), "ISOLATED_ROOT="+root, "ISOLATED_SETUP="+setup))
	}
	fmt.Fprintln(os.Stderr, "cannot isolate the tests:", err)
	os.Exit(1)
}
