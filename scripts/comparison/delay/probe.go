package delay

import (
	"io"
	"net"
	"slices"
	"time"
)

// MeasureRoundTrip returns the median time of an echo through a new proxy that is set to roundTrip.
func MeasureRoundTrip(roundTrip time.Duration) (time.Duration, error) {
	conn, stop, err := dialEcho(roundTrip)
	if err != nil {
		return 0, err
	}
	defer stop()
	times := make([]time.Duration, 9)
	for i := range times {
		began, message := time.Now(), []byte{0}
		if _, err := conn.Write(message); err != nil {
			return 0, err
		}
		if _, err := conn.Read(message); err != nil {
			return 0, err
		}
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[len(times)/2], nil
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
	network, err := StartNetwork(roundTrip, Target{Addr: l.Addr().String()})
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
