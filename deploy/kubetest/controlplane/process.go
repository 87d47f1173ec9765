package controlplane

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Build compiles those of the programs that are not cached, and returns their directory. The script tools/build lists
// the programs, which include helm and helm3.
func Build(t testing.TB, programs ...string) string {
	t.Helper()
	_, source, _, _ := runtime.Caller(0)
	return output(t, Command(filepath.Join(filepath.Dir(source), "../tools/build"), programs...))
}

// Command is like exec.Command, but the process is killed if the test binary exits, for example after a timeout.
func Command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func output(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, stdout, &stderr)
	}
	return strings.TrimSpace(string(stdout))
}

type process struct {
	*exec.Cmd
	exited chan struct{}
}

func (p *Plane) start(t testing.TB, program string, args ...string) process {
	log, err := os.CreateTemp(p.dir, program+"-*.log")
	must(t, err)
	defer log.Close()
	started := process{Command(filepath.Join(p.Bin, program), args...), make(chan struct{})}
	started.Stdout, started.Stderr = log, log
	started.Env = append(os.Environ(), "GOGC=400")
	must(t, started.Start())
	go func() {
		started.Wait()
		close(started.exited)
	}()
	t.Cleanup(func() {
		// The data is disposable, and a graceful shutdown takes many seconds.
		started.Process.Kill()
		<-started.exited
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			lines := strings.Split(strings.TrimSpace(string(text)), "\n")
			t.Logf("%s:\n%s", program, strings.Join(lines[max(0, len(lines)-5):], "\n"))
		}
	})
	return started
}

// await waits until a GET of the URL succeeds.
func (p process) await(t testing.TB, client *http.Client, url string) {
	timeout := time.After(5 * time.Minute)
	for {
		response, err := client.Get(url)
		if err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return
			}
			err = fmt.Errorf("GET %s: %s", url, response.Status)
		}
		select {
		case <-p.exited:
			t.Fatalf("%s exited: %s", p.Path, p.ProcessState)
		case <-timeout:
			t.Fatalf("%s is not ready: %v", p.Path, err)
		case <-time.After(250 * time.Millisecond):
		}
	}
}

var usedPorts sync.Map

// freePort stays below the ephemeral range, so that no outgoing connection takes the port before the program binds it.
func freePort(t testing.TB) int {
	for range 100 {
		port := 10000 + rand.IntN(20000)
		if _, used := usedPorts.LoadOrStore(port, true); used {
			continue
		}
		if listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port)); err == nil {
			listener.Close()
			return port
		}
	}
	t.Fatal("found no free port on loopback")
	return 0
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
