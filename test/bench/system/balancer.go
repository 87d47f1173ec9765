package system

import (
	"context"
	"fmt"
	"net"
	"os"
)

const balancerConfig = `global
  maxconn 2000
listen highwater
  bind %s
  mode http
  balance roundrobin
  timeout connect 1s
  timeout client 70s
  timeout server 70s
`

// balancerAddr starts HAProxy in front of the nodes, unless it is running. It sends each request to the next node.
func (c *Cluster) balancerAddr(ctx context.Context) (string, error) {
	if c.balancer != nil {
		return c.balancer.addr, nil
	}
	b, err := newNode(0, c.dir)
	if err != nil {
		return "", err
	}
	config := fmt.Sprintf(balancerConfig, b.addr)
	for _, n := range c.nodes {
		config += fmt.Sprintf("  server %s %s\n", n.name(), n.addr)
	}
	if err := os.WriteFile(b.dir+".cfg", []byte(config), 0o600); err != nil {
		return "", err
	}
	b.command = []string{"/usr/sbin/haproxy", "-db", "-f", b.dir + ".cfg"}
	if err := b.start(); err != nil {
		return "", err
	}
	c.balancer = b
	return b.addr, b.await(ctx, func(context.Context) error {
		conn, err := net.Dial("tcp", b.addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
