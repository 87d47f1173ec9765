package launcher

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Network is a private network on this machine, with one namespace for each node, joined by a bridge. It uses otherwise
// unused addresses. The bridge has its own namespace, so the host's firewall sees none of the traffic. Links can be cut
// silently in one direction, as by a broken switch. Nodes find each other by name, such as n1. It requires root,
// iproute2 and iptables.
type Network struct {
	subnet string   // the start of every address, such as "10.64.1."
	center string   // the bridge's namespace
	spaces []string // the nodes' namespaces
	hosts  []int    // the last number of each node's address; 0: no address yet
}

// NewNetwork creates a network for the given number of nodes. Move gives them addresses, and Close removes it.
func NewNetwork(nodes int) (*Network, error) {
	subnet, err := freeSubnet()
	if err != nil {
		return nil, err
	}
	id := fmt.Sprintf("%06x", rand.IntN(1<<24))
	n := &Network{subnet: subnet, center: "hwc" + id}
	outside := "hwo" + id
	err = errors.Join(
		execute("ip", "netns", "add", n.center),
		execute("ip", "-n", n.center, "link", "add", "br0", "type", "bridge"),
		execute("ip", "-n", n.center, "link", "set", "br0", "up"),
		execute("ip", "link", "add", outside, "type", "veth", "peer", "name", "outside", "netns", n.center),
		execute("ip", "-n", n.center, "link", "set", "outside", "master", "br0", "up"),
		execute("ip", "addr", "add", subnet+"1/24", "dev", outside),
		execute("ip", "link", "set", outside, "up"),
	)
	for i := 0; i < nodes && err == nil; i++ {
		space, port := fmt.Sprintf("hwn%s-%d", id, i+1), fmt.Sprintf("n%d", i+1)
		n.spaces, n.hosts = append(n.spaces, space), append(n.hosts, 0)
		err = errors.Join(
			execute("ip", "netns", "add", space),
			execute("ip", "link", "add", port, "netns", n.center, "type", "veth", "peer", "name", "eth0", "netns", space),
			execute("ip", "-n", n.center, "link", "set", port, "master", "br0", "up"),
			execute("ip", "-n", space, "link", "set", "eth0", "up"),
			execute("ip", "-n", space, "link", "set", "lo", "up"),
			os.MkdirAll(n.etc(i), 0o755),
		)
	}
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// freeSubnet returns a /24 of 10.64.0.0/10 that contains no address of this machine.
func freeSubnet() (string, error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return "", err
	}
	for range 100 {
		subnet := fmt.Sprintf("10.%d.%d.", 64+rand.IntN(64), rand.IntN(256))
		used := false
		for _, a := range addrs {
			used = used || strings.HasPrefix(a.String(), subnet)
		}
		if !used {
			return subnet, nil
		}
	}
	return "", errors.New("no free subnet in 10.64.0.0/10")
}

// IP is a node's address.
func (n *Network) IP(i int) string { return fmt.Sprintf("%s%d", n.subnet, n.hosts[i]) }

// Move gives a node an address that was never used, and points its name there. Programs that have cached the name still
// dial the old address for some seconds.
func (n *Network) Move(i int) error {
	const first, last = 2, 254
	next := max(first, slices.Max(n.hosts)+1)
	if next > last {
		return errors.New("no address is left in " + n.subnet + "0/24")
	}
	n.hosts[i] = next
	err := errors.Join(
		execute("ip", "-n", n.spaces[i], "addr", "flush", "dev", "eth0"),
		execute("ip", "-n", n.spaces[i], "addr", "add", n.IP(i)+"/24", "dev", "eth0"),
	)
	var names strings.Builder
	for k := range n.hosts {
		fmt.Fprintf(&names, "%-15s n%d\n", n.IP(k), k+1)
	}
	for k := range n.spaces {
		// Overwrite the hosts file in place, with one write of constant length, so that no reader sees half of it.
		f, ferr := os.OpenFile(filepath.Join(n.etc(k), "hosts"), os.O_CREATE|os.O_WRONLY, 0o644)
		if ferr == nil {
			_, ferr = f.WriteString(names.String())
			ferr = errors.Join(ferr, f.Close())
		}
		err = errors.Join(err, ferr)
	}
	return err
}

// etc returns the directory whose files programs in a node's namespace find in /etc.
func (n *Network) etc(i int) string { return filepath.Join("/etc/netns", n.spaces[i]) }

// inside returns the command line that runs a program in node i's namespace.
func (n *Network) inside(i int, args ...string) []string {
	return append([]string{"ip", "netns", "exec", n.spaces[i]}, args...)
}

// Cut drops what one node sends to another. Packets in the other direction still arrive.
func (n *Network) Cut(from, to int) error {
	args := n.inside(from, "iptables", "-w", "-A", "OUTPUT", "-d", n.IP(to), "-j", "DROP")
	return execute(args[0], args[1:]...)
}

// Lose drops the given percentage of packets between nodes.
func (n *Network) Lose(percent int) error {
	return n.some(percent, "filter", func(int) []string { return []string{"DROP"} })
}

// Double duplicates the given percentage of packets.
func (n *Network) Double(percent int) error {
	return n.some(percent, "mangle", func(to int) []string { return []string{"TEE", "--gateway", n.IP(to)} })
}

// some sends a percentage of the packets between nodes to an iptables target.
func (n *Network) some(percent int, table string, target func(to int) []string) error {
	var err error
	for from := range n.spaces {
		for to := range n.spaces {
			args := n.inside(from, "iptables", "-w", "-t", table, "-A", "OUTPUT", "-d", n.IP(to),
				"-m", "statistic", "--mode", "random", "--probability", fmt.Sprintf("%.2f", float64(percent)/100), "-j")
			args = append(args, target(to)...)
			if from != to {
				err = errors.Join(err, execute(args[0], args[1:]...))
			}
		}
	}
	return err
}

// Heal removes all faults.
func (n *Network) Heal() error {
	var err error
	for i := range n.spaces {
		for _, table := range []string{"filter", "mangle"} {
			args := n.inside(i, "iptables", "-w", "-t", table, "-F", "OUTPUT")
			err = errors.Join(err, execute(args[0], args[1:]...))
		}
	}
	return err
}

// Close removes the namespaces, and with them the links.
func (n *Network) Close() error {
	var err error
	for i := range n.spaces {
		err = errors.Join(err, os.RemoveAll(n.etc(i)))
	}
	for _, space := range append(n.spaces, n.center) {
		err = errors.Join(err, execute("ip", "netns", "del", space))
	}
	return err
}

func execute(name string, args ...string) error {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
