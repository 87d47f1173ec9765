package controlplane

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Command is like exec.Command, but the process is killed if the test binary exits, for example after a timeout.
func Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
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
