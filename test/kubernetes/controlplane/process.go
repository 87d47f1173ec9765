package controlplane

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// build compiles those of the programs that are not cached, and returns their directory.
func build(t testing.TB, controllers bool) string {
	t.Helper()
	programs := []string{"etcd", "kube-apiserver", "kubectl"}
	if controllers {
		programs = append(programs, "kube-controller-manager")
	}
	return output(t, Command(testkit.Path("test/kubernetes/tools/build"), programs...))
}

// Command is like exec.Command, but the process is killed if the test binary exits, for example after a timeout.
func Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func output(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	return strings.TrimSpace(testkit.Run(t, cmd))
}

// start runs a component until the test ends. It is then killed: the data is disposable, and a graceful shutdown takes
// many seconds.
func (p *Plane) start(t testing.TB, program string, args ...string) *testkit.Process {
	cmd := Command(filepath.Join(p.Bin, program), args...)
	cmd.Env = append(os.Environ(), "GOGC=400")
	return testkit.Start(t, testkit.Pausable(cmd))
}

// await waits until a GET of a component's URL succeeds.
func (p *Plane) await(t testing.TB, component *testkit.Process, url string) {
	t.Helper()
	component.Await(t, url, func() bool {
		response, err := p.client.Get(url)
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
}

var must = testkit.Must
