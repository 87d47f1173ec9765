package freeport

import (
	"fmt"
	"net"
	"runtime"
	"testing"
)

// Another process's Pick fails at the same call as this test's.
func TestPickedPortStaysReservedAndTakesAServer(t *testing.T) {
	ports, err := Pick(1)
	if err != nil {
		t.Fatal(err)
	}
	runtime.GC() // it would close a socket that nothing refers to
	addr := fmt.Sprint("127.0.0.1:", ports[0])
	if other, err := net.ListenPacket("udp", addr); err == nil {
		other.Close()
		t.Errorf("ListenPacket(udp, %s) succeeded, want the port to be reserved", addr)
	}
	server, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatalf("Listen(tcp, %s) returned %v, want success", addr, err)
	}
	server.Close()
}
