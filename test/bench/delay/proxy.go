// Package delay slows down a cluster's network without privileges.
//
// The delay is served by a process of its own, because the load generator's goroutines would postpone it.
package delay

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// chunksInTransit bounds a connection's memory. With reads of 64 KiB it is 1 GiB, far above any round trip's traffic.
const chunksInTransit = 1 << 14

// Proxy forwards TCP connections as a network would: late, in order, without loss and at any bandwidth.
type Proxy struct {
	roundTrip atomic.Int64
}

// chunk is the result of one read. The last one has no data.
type chunk struct {
	due  time.Time
	data []byte
}

// SetRoundTrip also applies to open connections.
func (p *Proxy) SetRoundTrip(d time.Duration) { p.roundTrip.Store(int64(d)) }

// Serve forwards each connection to target, until Accept fails.
func (p *Proxy) Serve(l net.Listener, target string) error {
	for {
		in, err := l.Accept()
		if err != nil {
			return err
		}
		go p.forward(in.(*net.TCPConn), target)
	}
}

func (p *Proxy) forward(in *net.TCPConn, target string) {
	defer in.Close()
	connected := time.Now().Add(time.Duration(p.roundTrip.Load())) // TCP's handshake
	out, err := net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(target)))
	if err != nil {
		return
	}
	defer out.Close()
	var directions sync.WaitGroup
	directions.Go(func() { p.carry(out, in, connected) })
	directions.Go(func() { p.carry(in, out, connected) })
	directions.Wait()
}

// carry copies one direction. It keeps reading while earlier data is in transit.
func (p *Proxy) carry(dst, src *net.TCPConn, connected time.Time) {
	transit := make(chan chunk, chunksInTransit)
	go func() {
		defer close(transit)
		buffer := make([]byte, 64<<10)
		for {
			n, err := src.Read(buffer)
			sent := time.Now()
			if sent.Before(connected) {
				sent = connected
			}
			transit <- chunk{sent.Add(time.Duration(p.roundTrip.Load()) / 2), bytes.Clone(buffer[:n])}
			if err != nil {
				return
			}
		}
	}()
	if err := errors.Join(deliver(dst, transit), dst.CloseWrite()); err != nil {
		_, _ = src.Close(), dst.Close()
		for range transit { // until the reader has noticed
		}
	}
}

func deliver(dst net.Conn, transit <-chan chunk) error {
	t, err := newTimer()
	if err != nil {
		return err
	}
	defer t.file.Close()
	for c := range transit {
		if err := t.sleepUntil(c.due); err != nil {
			return err
		}
		if _, err := dst.Write(c.data); err != nil {
			return err
		}
	}
	return nil
}

// timer wakes a goroutine through the network poller. Go's own timers can be a millisecond late, because the poller
// rounds its timeout.
type timer struct {
	fd   int
	file *os.File
}

func newTimer() (timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return timer{}, err
	}
	return timer{fd, os.NewFile(uintptr(fd), "timerfd")}, nil
}

func (t timer) sleepUntil(due time.Time) error {
	left := time.Until(due)
	if left <= 0 {
		return nil
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil); err != nil {
		return err
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}
