package delay

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// proxyRole is the first argument of the process that serves the delay.
const proxyRole = "delay-network"

// Main does not return if this package started the process. A program that starts delays must call it first.
func Main() {
	if len(os.Args) > 1 && os.Args[1] == proxyRole {
		log.Fatal("proxy: ", runProxy(os.Args[2:]))
	}
}

func inherited(i int) *os.File { return os.NewFile(uintptr(3+i), "inherited") }

// runProxy serves an inherited listener for each target.
func runProxy(targets []string) error {
	runtime.GOMAXPROCS(1) // it only makes system calls that do not block, and a second thread would spin
	var p Proxy
	for i, target := range targets {
		l, err := net.FileListener(inherited(i))
		if err != nil {
			return err
		}
		go func() { log.Fatal("proxy: ", p.Serve(l, target)) }()
	}
	return readDelays(p.SetRoundTrip)
}

// readDelays applies each delay from stdin, and confirms it on stdout.
func readDelays(apply func(time.Duration)) error {
	if err := syscall.SetNonblock(0, true); err != nil {
		return err
	}
	for stdin := os.NewFile(0, "stdin"); ; fmt.Println() {
		var d time.Duration
		if _, err := fmt.Fscanln(stdin, &d); err != nil {
			return err
		}
		apply(d)
	}
}

// Process serves a delay.
type Process struct {
	cmd    *exec.Cmd
	stdin  io.Writer
	stdout io.Reader
}

func command(files []*os.File, args ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.ExtraFiles, cmd.Stderr = files, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd
}

func start(cmd *exec.Cmd, d time.Duration) (Process, error) {
	stdin, errIn := cmd.StdinPipe()
	stdout, errOut := cmd.StdoutPipe()
	if err := errors.Join(errIn, errOut); err != nil {
		return Process{}, err
	}
	if err := cmd.Start(); err != nil {
		return Process{}, err
	}
	// If permitted, it runs ahead of the nodes: a network does not wait for a core.
	_ = syscall.Setpriority(syscall.PRIO_PGRP, cmd.Process.Pid, -15)
	p := Process{cmd, stdin, stdout}
	if err := p.Set(d); err != nil {
		p.Close()
		return Process{}, err
	}
	return p, nil
}

// Close kills the process.
func (p Process) Close() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// Network is a process that runs a [Proxy] in front of several addresses.
type Network struct {
	Process
	Addrs []string // of the proxy, in the order of the targets
}

// StartNetwork listens on loopback.
func StartNetwork(roundTrip time.Duration, targets ...string) (n *Network, err error) {
	n = new(Network)
	var listeners []*os.File
	args := []string{proxyRole}
	for _, target := range targets {
		args = append(args, target)
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			return nil, err
		}
		defer l.Close()
		file, err := l.File()
		if err != nil {
			return nil, err
		}
		defer file.Close()
		listeners, n.Addrs = append(listeners, file), append(n.Addrs, l.Addr().String())
	}
	if n.Process, err = start(command(listeners, args...), roundTrip); err != nil {
		return nil, err
	}
	return n, nil
}

// Set returns once the process applies d.
func (p Process) Set(d time.Duration) error {
	if _, err := fmt.Fprintln(p.stdin, int64(d)); err != nil {
		return err
	}
	_, err := p.stdout.Read(make([]byte, 1))
	return err
}
