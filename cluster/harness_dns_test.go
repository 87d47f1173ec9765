package cluster

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// udpNameServer is a name server on loopback that has one IPv4 address for each name.
type udpNameServer struct {
	// Silent makes it ignore queries.
	Silent atomic.Bool

	conn    net.PacketConn
	records sync.Map // name to netip.Addr
}

// startNameServer serves until the test ends.
func startNameServer(t testing.TB) *udpNameServer {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	d := &udpNameServer{conn: conn}
	go d.serve()
	return d
}

// Set gives a name an address.
func (d *udpNameServer) Set(name, ip string) { d.records.Store(name, netip.MustParseAddr(ip)) }

// Resolver returns a resolver that asks only this server.
func (d *udpNameServer) Resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", d.conn.LocalAddr().String())
	}}
}

func (d *udpNameServer) serve() {
	buf := make([]byte, 1500)
	for {
		size, from, err := d.conn.ReadFrom(buf)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if d.Silent.Load() || m.Unpack(buf[:size]) != nil || len(m.Questions) != 1 {
			continue
		}
		m.Response, m.Authoritative, m.Additionals = true, true, nil
		q := m.Questions[0]
		if ip, ok := d.records.Load(strings.TrimSuffix(q.Name.String(), ".")); !ok {
			m.RCode = dnsmessage.RCodeNameError
		} else if q.Type == dnsmessage.TypeA {
			m.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
				Body:   &dnsmessage.AResource{A: ip.(netip.Addr).As4()},
			}}
		}
		if response, err := m.Pack(); err == nil {
			_, _ = d.conn.WriteTo(response, from) // the client retries
		}
	}
}
