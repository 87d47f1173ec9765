package delay

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	Main()
	os.Exit(m.Run())
}

// A proxy that delayed one read at a time would need over two minutes.
func TestStreamArrivesIntactAfterAHandshakeAtFullBandwidth(t *testing.T) {
	const roundTrip = 500 * time.Millisecond
	sent := make([]byte, 32<<20)
	rand.Read(sent)
	began := time.Now()
	conn, stop, err := dialEcho(roundTrip)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	_ = conn.SetDeadline(began.Add(time.Minute))
	go func() {
		_, _ = conn.Write(sent) // the comparison below reports a failure
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	first := make([]byte, 1)
	if _, err := conn.Read(first); err != nil || time.Since(began) < 2*roundTrip {
		t.Errorf("the first byte came after %v, %v", time.Since(began), err)
	}
	if rest, err := io.ReadAll(conn); err != nil || !bytes.Equal(append(first, rest...), sent) {
		t.Errorf("got %d bytes that differ from the %d sent, %v", len(rest)+1, len(sent), err)
	}
}

// dialEcho connects through a new proxy to a server that returns what it receives.
func dialEcho(roundTrip time.Duration) (conn net.Conn, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(conn, conn)
		}
	}()
	network, err := StartNetwork(roundTrip, l.Addr().String())
	if err != nil {
		_ = l.Close()
		return nil, nil, err
	}
	stopServers := func() {
		network.Close()
		_ = l.Close()
	}
	if conn, err = net.Dial("tcp", network.Addrs[0]); err != nil {
		stopServers()
		return nil, nil, err
	}
	return conn, func() {
		_ = conn.Close()
		stopServers()
	}, nil
}
