package goclient

import (
	"bytes"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"text/template"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit"
)

func listen(t testing.TB) *net.TCPListener {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // multipath sockets do not support filters
	l, err := config.Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	return l.(*net.TCPListener)
}

// balancer fills in the configuration files in client/testdata.
type balancer struct {
	Nodes                 []string
	Mode, Balance, Listen string
}

func haproxy(t testing.TB, b balancer) string {
	return b.start(t, "haproxy.cfg", "haproxy", "-db", "-f")
}

func nginx(t testing.TB, b balancer) string {
	return b.start(t, "nginx.conf", "nginx", "-p", ".", "-e", "stderr", "-c") + "/highwater"
}

// start runs a balancer on an inherited socket and returns its URL.
func (b balancer) start(t testing.TB, config, program string, args ...string) string {
	if _, err := exec.LookPath(program); err != nil {
		program = "/usr/sbin/" + program // not on the PATH of ordinary users
	}
	testkit.Requires(t, program)
	l := listen(t)
	b.Listen = l.Addr().String()
	socket, err := l.File()
	check(t, err)
	defer socket.Close()

	var text bytes.Buffer
	check(t, template.Must(template.ParseFiles(testkit.Path("client/testdata/"+config))).Execute(&text, b))
	cmd := exec.Command(program, append(args, config)...)
	cmd.Dir = t.TempDir()
	cmd.ExtraFiles, cmd.Env = []*os.File{socket}, []string{"NGINX=3;"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	check(t, os.WriteFile(filepath.Join(cmd.Dir, config), text.Bytes(), 0o600))
	p := testkit.Start(t, cmd)
	t.Cleanup(func() { // SIGKILL would leave its workers running
		cmd.Process.Signal(syscall.SIGTERM)
		p.Wait(t)
	})
	return "http://" + b.Listen
}

// relay forwards connections to target. After blackHole, the kernel drops every packet sent to it, including SYNs,
// and no more data is sent back.
func relay(t testing.TB, target string) (addr string, blackHole func()) {
	l := listen(t)
	var clients, servers sync.Map
	clients.Store(l, nil)
	closeAll := func(sockets *sync.Map) {
		for socket := range sockets.Range {
			socket.(io.Closer).Close()
		}
	}
	t.Cleanup(func() { closeAll(&clients); closeAll(&servers) })
	dropping := make(chan struct{})
	forward := func(to, from net.Conn) {
		io.Copy(writerUntil{to, dropping}, from)
		select {
		case <-dropping:
		default:
			to.Close()
		}
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			clients.Store(client, nil)
			if server, err := net.Dial("tcp", target); err == nil {
				servers.Store(server, nil)
				go forward(server, client)
				go forward(client, server)
			}
		}
	}()
	return l.Addr().String(), func() {
		close(dropping)
		dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
		for socket := range clients.Range {
			raw, err := socket.(syscall.Conn).SyscallConn()
			check(t, err)
			raw.Control(func(fd uintptr) { // not called for a closed socket
				err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
			})
			check(t, err)
		}
	}
}

type writerUntil struct {
	io.Writer
	end <-chan struct{}
}

func (w writerUntil) Write(p []byte) (int, error) {
	select {
	case <-w.end:
		return len(p), nil
	default:
		return w.Writer.Write(p)
	}
}
