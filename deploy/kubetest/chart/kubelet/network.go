package kubelet

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// network is a Docker network without a route to the outside. The stand-in listens on its gateway.
type network struct {
	name    string
	gateway netip.Addr
	last    netip.Addr // the address of the newest pod

	apiHidden atomic.Bool
}

var creating sync.Mutex

func newNetwork(t testing.TB) *network {
	creating.Lock()
	defer creating.Unlock()
	n := &network{name: "highwater-kubetest-" + strings.ToLower(rand.Text()[:8])}
	run := func(args ...string) string {
		text, err := docker(append(append([]string{"network"}, args...), n.name)...)
		must(t, err)
		return text
	}
	// Docker assigns fixed addresses only in a subnet that the user chose, so let it find a free one first.
	run("create", "--internal")
	subnet := run("inspect", "--format={{(index .IPAM.Config 0).Subnet}}")
	run("rm")
	n.gateway = netip.MustParsePrefix(subnet).Addr().Next()
	n.last = n.gateway
	run("create", "--internal", "--label="+label, "--subnet="+subnet, "--gateway="+n.gateway.String())
	t.Cleanup(func() { run("rm") })
	return n
}

// allocate never reuses an address, so a node that remembers one instead of its name fails.
func (n *network) allocate() string {
	n.last = n.last.Next()
	return n.last.String()
}

func (n *network) resolvConf(namespace string) []byte {
	return fmt.Appendf(nil, "nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n",
		n.gateway, namespace)
}

// Expose returns an address on loopback that acts as a load balancer for a Service: each connection goes to this port
// of a ready pod.
func (k *Kubelet) Expose(namespace, service string, port uint16) string {
	return k.forward("127.0.0.1:0", func() string {
		if ready := k.resolve(service + "." + namespace + ".svc.cluster.local."); len(ready) > 0 {
			return netip.AddrPortFrom(ready[0], port).String()
		}
		return ""
	})
}

func (k *Kubelet) exposeAPIServer(url string) {
	k.forward(k.network.gateway.String()+":443", func() string {
		if k.network.apiHidden.Load() {
			return ""
		}
		return strings.TrimPrefix(url, "https://")
	})
}

// HideAPIServer makes pods' new connections to the API server fail.
func (k *Kubelet) HideAPIServer() { k.network.apiHidden.Store(true) }

// forward relays TCP connections from an address to the target's, and returns the address that it listens on.
func (k *Kubelet) forward(address string, target func() string) string {
	listener, err := net.Listen("tcp", address)
	must(k.t, err)
	context.AfterFunc(k.ctx, func() { listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go relay(client, target())
		}
	}()
	return listener.Addr().String()
}

func relay(client net.Conn, target string) {
	defer client.Close()
	server, err := net.DialTimeout("tcp", target, 10*time.Second)
	if err != nil {
		return
	}
	go func() {
		io.Copy(server, client)
		server.Close()
	}()
	io.Copy(client, server)
}
