package system

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/freeport"
)

// Node is one server process.
type Node struct {
	id         int // from 1
	dir        string
	addr       string // for clients
	peerAddr   string
	advertised string // where the other nodes reach peerAddr
	voteAddr   string // ZooKeeper elects on a port of its own
	command    []string
	process    *os.Process
	exited     chan struct{}
}

func newNode(id int, clusterDir string) (n *Node, err error) {
	n = &Node{id: id}
	n.dir = filepath.Join(clusterDir, n.name())
	ports, err := freeport.Pick(3)
	if err != nil {
		return nil, err
	}
	for i, addr := range []*string{&n.addr, &n.peerAddr, &n.voteAddr} {
		*addr = fmt.Sprint("127.0.0.1:", ports[i])
	}
	return n, os.Mkdir(n.dir, 0o700)
}

func (n *Node) name() string { return fmt.Sprint("n", n.id) }

func (n *Node) start() error {
	log, err := os.Create(n.dir + ".log")
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(n.command[0], n.command[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = filepath.Dir(n.dir), environment(), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait()
	}()
	n.process, n.exited = cmd.Process, exited
	return nil
}

// environment omits the variables that would configure a server, such as one that names a real cluster to join.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "HIGHWATER_") || strings.HasPrefix(v, "ETCD_")
	})
}

// Kill sends SIGKILL and waits until the process has exited.
func (n *Node) Kill() {
	if n.process != nil {
		_ = n.process.Kill()
		<-n.exited
	}
}

// Freeze sends SIGSTOP and waits until every thread has stopped.
func (n *Node) Freeze() {
	_ = n.process.Signal(syscall.SIGSTOP)
	const events = unix.WSTOPPED | unix.WEXITED | unix.WNOWAIT
	for unix.Waitid(unix.P_PID, n.process.Pid, new(unix.Siginfo), events, nil) == unix.EINTR {
	}
}

// await calls check until it succeeds, the node exits or a minute has passed.
func (n *Node) await(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-n.exited:
			return fmt.Errorf("%s exited\n%s", n.name(), n.logTail())
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w\n%s", n.name(), err, n.logTail())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (n *Node) logTail() []byte {
	log, _ := os.ReadFile(n.dir + ".log")
	return log[max(0, len(log)-2000):]
}
