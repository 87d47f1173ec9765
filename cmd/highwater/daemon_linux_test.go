package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// daemonCase is the command line of a long-running command, with the address where it responds.
type daemonCase struct {
	args []string
	addr string
}

func serveCase(t *testing.T, flags ...string) daemonCase {
	addr, peers := testkit.FreeAddr(t), testkit.FreeAddr(t)
	return daemonCase{append([]string{
		"serve", "--node-id=n1", "--data-dir", t.TempDir(), "--http-addr", addr, "--cluster-addr", peers,
		"--initial-cluster=n1=" + peers,
	}, flags...), addr}
}

func devCase(t *testing.T) daemonCase {
	for {
		port := testkit.FreePort(t)
		nextAddr := fmt.Sprint("127.0.0.1:", port+1)          // dev also uses that one
		reservation, err := net.ListenPacket("udp", nextAddr) // as package freeport reserves a port
		if err != nil {
			continue
		}
		t.Cleanup(func() { reservation.Close() })
		if next, err := net.Listen("tcp", nextAddr); err == nil {
			next.Close()
			args := []string{"dev", "--nodes=1", "--log-level=info", fmt.Sprint("--port=", port)}
			return daemonCase{args, fmt.Sprint("127.0.0.1:", port)}
		}
	}
}

func proxyCase(t *testing.T, flags ...string) daemonCase {
	addr := testkit.FreeAddr(t)
	return daemonCase{append([]string{
		"fence", "proxy", "http://" + testkit.FreeAddr(t), "--no-authority", "--listen", addr, "--state-dir", t.TempDir(),
		"--rule", "PUT /{x} => {x}",
	}, flags...), addr}
}

// awaitResponse waits for any HTTP response.
func (c daemonCase) awaitResponse(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, c.args[0]+" answers", func() error {
		_, err := c.get(t.Context(), "/livez")
		return err
	})
}

func (c daemonCase) get(ctx context.Context, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, "GET", "http://"+c.addr+path, nil)
	if err != nil {
		return "", err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

func (c daemonCase) acquire(t *testing.T, resource string) {
	t.Helper()
	awaitReady(t, "http://"+c.addr)
	_, err := clustertest.Connect(t, "http://"+c.addr).Acquire(t.Context(), lease.AcquireRequest{Resource: resource, Holder: "A"})
	must(t, err)
}

// startOnFullPipe runs a command whose stdout and stderr are a full pipe, and returns the pipe's reading end.
func startOnFullPipe(t *testing.T, args ...string) (*testkit.Process, *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	must(t, err)
	defer w.Close()
	t.Cleanup(func() { r.Close() })
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	must(t, err)
	if _, err := w.WriteString(strings.Repeat("\n", size)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(command(t), args...)
	cmd.Stdout, cmd.Stderr = w, w
	return testkit.Start(t, cmd), r
}

func TestDaemonsServeAndStopWithoutALogReader(t *testing.T) {
	t.Parallel()
	for _, reader := range []string{"stalled", "exited"} {
		for _, c := range []daemonCase{serveCase(t, "--audit-log=-"), devCase(t), proxyCase(t)} {
			t.Run(c.args[0]+"/"+reader, func(t *testing.T) {
				t.Parallel()
				p, pipe := startOnFullPipe(t, c.args...)
				if reader == "exited" {
					pipe.Close()
				}
				c.awaitResponse(t)
				if c.args[0] != "fence" {
					c.acquire(t, "a")
				}
				if c.args[0] != "fence" && reader == "exited" {
					testkit.Eventually(t, "lost lines are counted", func() error {
						const name = "\nhighwater_log_lost_lines_total "
						metrics, err := c.get(t.Context(), "/metrics")
						if !strings.Contains(metrics, name) || strings.Contains(metrics, name+"0\n") {
							return errors.Join(err, errors.New("none"))
						}
						return nil
					})
				}
				p.Signal(t, syscall.SIGTERM)
				if code := p.Wait(t); code != exitDone {
					t.Errorf("ended with %v", p.Cmd.ProcessState)
				}
			})
		}
	}
}

func TestDevNodesShareTheDescriptorLimit(t *testing.T) {
	t.Parallel()
	p := startIn(t, "", "sh", "-c", `ulimit -n 400 && exec "$0" dev --port=0 --log-level=info`, command(t))
	p.AwaitOutput(t, "clients=100 ", 3)
	p.Signal(t, syscall.SIGTERM) // removes the temporary directory
	p.Wait(t)
}

func TestFailedStartExitsWithoutALogReader(t *testing.T) {
	t.Parallel()
	if p, _ := startOnFullPipe(t, "serve", "--no-such-flag"); p.Wait(t) != exitUsage {
		t.Errorf("ended with %v", p.Cmd.ProcessState)
	}
}

func TestAuditLogOnAnUnreadFIFO(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	must(t, unix.Mkfifo(path, 0o600))
	fifo, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	defer fifo.Close()
	size, err := unix.FcntlInt(fifo.Fd(), unix.F_GETPIPE_SZ, 0)
	must(t, err)
	if _, err := fifo.WriteString(strings.Repeat("\n", size)); err != nil {
		t.Fatal(err)
	}
	c := serveCase(t, "--audit-log", path)
	p := start(t, c.args...)
	c.acquire(t, "first")
	c.acquire(t, "second")
	p.AwaitOutput(t, "stalled", 1)
	for lines := bufio.NewScanner(fifo); !strings.Contains(lines.Text(), `["second"]`); {
		if !lines.Scan() {
			t.Fatal("the buffered lines were not written: ", lines.Err())
		}
	}
}

func TestDaemonSignalsAreIgnoredOrStopItCleanly(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		daemonCase
		ignored []syscall.Signal
		stop    syscall.Signal
		logs    string
	}{
		{serveCase(t), []syscall.Signal{syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2}, syscall.SIGQUIT, "runDaemon"},
		{proxyCase(t), []syscall.Signal{syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2}, syscall.SIGINT, "guarding"},
		{devCase(t), []syscall.Signal{syscall.SIGUSR1, syscall.SIGUSR2}, syscall.SIGHUP, "starting highwater"},
	} {
		t.Run(test.args[0], func(t *testing.T) {
			t.Parallel()
			// The tests may run under nohup, whose setting a child inherits.
			p := startIn(t, "", "env", append([]string{"--default-signal=HUP", command(t)}, test.args...)...)
			test.awaitResponse(t)
			for i, sig := range test.ignored {
				p.Signal(t, sig)
				p.AwaitOutput(t, "ignoring a signal", i+1)
			}
			p.Signal(t, syscall.SIGPIPE)
			test.awaitResponse(t)
			p.Signal(t, test.stop)
			if p.Wait(t) != exitDone || !strings.Contains(p.Output.String(), test.logs) {
				t.Errorf("ended with %v; want 0, and %q in the log", p.Cmd.ProcessState, test.logs)
			}
		})
	}
}

func TestSecondSignalEndsAShutdown(t *testing.T) {
	t.Parallel()
	backend, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer backend.Close()
	c := proxyCase(t, "--drain-timeout=1h")
	c.args[2] = "http://" + backend.Addr().String()
	p := start(t, c.args...)
	p.AwaitOutput(t, "guarding", 1)
	go c.get(t.Context(), "/never-answered")
	conn, err := backend.Accept()
	must(t, err)
	defer conn.Close()
	p.Signal(t, syscall.SIGINT)
	p.AwaitOutput(t, "shutting down", 1)
	p.Signal(t, syscall.SIGTERM)
	if p.Wait(t) != 128+int(syscall.SIGTERM) || !strings.Contains(p.Output.String(), "second signal") {
		t.Errorf("ended with %v", p.Cmd.ProcessState)
	}
}

func TestShortCommandsDieOfSIGPIPE(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"version"}, {"serve", "--help"}} {
		p, pipe := startOnFullPipe(t, args...)
		pipe.Close()
		p.Wait(t)
		if p.Cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE {
			t.Errorf("%v ended with %v", args, p.Cmd.ProcessState)
		}
	}
}
