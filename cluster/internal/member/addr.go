package member

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/hint"
)

const dialableHint = "use a name or address that all nodes can dial"

// CheckAdvertised returns an error that names flag if the nodes at others could not dial addr: it is
// malformed, a wildcard, or on loopback while one of them is not.
func CheckAdvertised(flag, addr string, others []string) error {
	if err := checkAddr(addr); err != nil {
		return fmt.Errorf("%s: %q: %w", flag, addr, err)
	}
	if !OnLoopback(addr) {
		return nil
	}
	for _, other := range others {
		if !OnLoopback(other) {
			err := fmt.Errorf("%s: %q is a loopback address, which %s cannot dial", flag, addr, other)
			return hint.With(err, dialableHint)
		}
	}
	return nil
}

func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return errors.New("must be host:port")
	}
	if p, err := strconv.ParseUint(port, 10, 16); err != nil || p == 0 || port[0] == '0' {
		return fmt.Errorf("the port must be a number from 1 to 65535, not %q", port)
	}
	if host == "" {
		return errors.New("the host is missing")
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		if ip.Unmap().WithZone("").IsUnspecified() {
			return hint.With(fmt.Errorf("%s is a wildcard address", host), dialableHint)
		}
		return nil
	}
	if !validHost(host) {
		return fmt.Errorf("the host must be an IP address or a DNS name, not %q", host)
	}
	return nil
}

// validHost accepts what resolvers accept, including underscores. It rejects a numeric last label, because
// resolvers read "0" and "127.1" as IPv4 addresses.
func validHost(host string) bool {
	host = strings.TrimSuffix(host, ".")
	if len(host) == 0 || len(host) > 253 {
		return false
	}
	labels := strings.Split(host, ".")
	for _, label := range labels {
		if !ValidNodeID(label) { // a label has the same characters and length limit as a node ID
			return false
		}
	}
	return strings.Trim(labels[len(labels)-1], "0123456789") != ""
}

// OnLoopback reports whether only this machine can reach a host:port.
func OnLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().IsLoopback()
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	return name == "localhost" || strings.HasSuffix(name, ".localhost")
}
