package setup

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

const defaultPort = 8400

// Node is a node's ID and address.
type Node struct {
	ID   string `json:"id"`
	Host string `json:"host"` // in canonical form, without brackets
	Port int    `json:"port"` // the API's port; the cluster port is Port+1
}

// ParseNode reads ID=HOST or ID=HOST:PORT. An IPv6 address needs brackets only before a port.
func ParseNode(text string) (Node, error) {
	field := strconv.Quote(text)
	id, address, ok := strings.Cut(textfile.CleanSetting(text), "=")
	if !ok || strings.ContainsAny(address, "=/") {
		return Node{}, lease.BadRequest(field, "must be one ID=HOST or ID=HOST:PORT, such as n1=10.0.0.1")
	}
	if err := cluster.CheckNodeID("the ID", id); err != nil {
		return Node{}, lease.BadRequest(field, "%v", err)
	}
	if slices.Contains([]string{"ca", certsDir, authFile}, strings.ToLower(id)) {
		return Node{}, lease.BadRequest(field, "the ID must not be ca, %s or %s, which name other files", certsDir, authFile)
	}
	n := Node{ID: id, Port: defaultPort}
	if host, port, err := net.SplitHostPort(address); err == nil {
		if n.Port, err = strconv.Atoi(port); err != nil || n.Port < 1 || n.Port > 65534 {
			return Node{}, lease.BadRequest(field, "the port must be from 1 to 65534, because the node also uses the next one")
		}
		address = host
	} else if strings.HasPrefix(address, "[") && strings.HasSuffix(address, "]") {
		address = address[1 : len(address)-1]
	}
	var err error
	n.Host, err = ParseHost(field, address)
	return n, err
}

// ParseHost returns the canonical form of a name or address that can be dialled, and can stand in a certificate.
func ParseHost(field, host string) (string, error) {
	if ip, err := netip.ParseAddr(host); err == nil && ip.Zone() == "" && !ip.Unmap().IsUnspecified() && !ip.IsMulticast() {
		return ip.Unmap().String(), nil
	}
	name := strings.TrimSuffix(host, ".")
	numeric := strings.Trim(name[strings.LastIndex(name, ".")+1:], "0123456789") == "" // a numeric last label means a mistyped IPv4 address
	if !certs.IsHostname(name) || strings.ContainsAny(name[:1], "*-") || numeric || len(name) > 253 {
		return "", lease.BadRequest(field, "the host must be a DNS name, or a machine's IPv4 or IPv6 address, not %q", host)
	}
	return strings.ToLower(name), nil
}

// String returns the form that ParseNode reads.
func (n Node) String() string { return n.ID + "=" + n.apiAddr() }

// URL returns the base URL of the node's API.
func (n Node) URL() string { return "https://" + n.apiAddr() }

func (n Node) apiAddr() string     { return net.JoinHostPort(n.Host, strconv.Itoa(n.Port)) }
func (n Node) clusterAddr() string { return net.JoinHostPort(n.Host, strconv.Itoa(n.Port+1)) }

func (n Node) onLoopback() bool {
	return strings.HasSuffix("."+n.Host, ".localhost") || net.ParseIP(n.Host).IsLoopback()
}

func (n Node) sharesMachineWith(other Node) bool {
	return n.ID != other.ID && (n.Host == other.Host || n.onLoopback() && other.onLoopback())
}

// listener returns n with Host changed to the address on which the node should listen. A node that is known by a host
// name listens on every interface, because its own machine may resolve that name to a loopback address, as Debian does.
func (n Node) listener() Node {
	switch {
	case net.ParseIP(n.Host) != nil:
	case n.onLoopback():
		n.Host = "127.0.0.1"
	default:
		n.Host = ""
	}
	return n
}

// checkConflicts returns an error if n cannot be in the same cluster as others.
func (n Node) checkConflicts(others []Node) error {
	for _, other := range others {
		sameHost := n.Host == other.Host || n.onLoopback() && n.listener().Host == other.listener().Host
		switch {
		case strings.EqualFold(n.ID, other.ID): // IDs name directories, and some file systems ignore case
			return lease.BadRequest(n.String(), "the ID must be unique, but the cluster already has %s", other)
		case sameHost && max(n.Port-other.Port, other.Port-n.Port) < 2:
			return hint.With(lease.BadRequest(n.String(), "must not share a port with %s", other),
				"a node uses its port and the next one; give it another host, or a port as in ID=HOST:PORT")
		case n.onLoopback() != other.onLoopback():
			return lease.BadRequest(n.String(), "must be on loopback only if all nodes are, but the cluster has %s", other)
		}
	}
	return nil
}
