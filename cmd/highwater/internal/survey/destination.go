package survey

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
)

// Destination is one place at which to reach a node. It is an endpoint's URL or, if that URL's host name resolves to
// several machines, the URL with one of their IP addresses.
type Destination struct {
	Endpoint string `json:"endpoint"`
	Address  string `json:"address,omitempty"` // set only if the name stands for several machines
}

func (d Destination) String() string {
	if d.Address == "" {
		return d.Endpoint
	}
	return d.Endpoint + " (" + d.Address + ")"
}

// Destinations looks up the endpoints' host names, and returns the destinations in the order of e.URLs.
func (e Endpoints) Destinations(ctx context.Context) []Destination {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	found := make([][]Destination, len(e.URLs))
	var lookups sync.WaitGroup
	for i, endpoint := range e.URLs {
		lookups.Go(func() {
			for _, address := range machinesOf(ctx, endpoint) {
				found[i] = append(found[i], Destination{endpoint, address.String()})
			}
			if found[i] == nil {
				found[i] = []Destination{{Endpoint: endpoint}}
			}
		})
	}
	lookups.Wait()
	return slices.Concat(found...)
}

// machinesOf returns the IP addresses of an endpoint's host name, if they belong to several machines. One IPv4 and one
// IPv6 address count as one machine. It returns nil if an HTTP proxy would resolve the name, or if the lookup fails;
// the request to the endpoint then reports the error.
func machinesOf(ctx context.Context, endpoint string) []netip.Addr {
	u, err := url.Parse(endpoint)
	if err != nil || u.Hostname() == "localhost" {
		return nil
	}
	if proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: u}); proxy != nil {
		return nil
	}
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", u.Hostname())
	for i, address := range addresses {
		addresses[i] = address.Unmap()
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	addresses = slices.Compact(addresses)
	if len(addresses) < 2 || len(addresses) == 2 && addresses[0].Is4() != addresses[1].Is4() {
		return nil
	}
	return addresses
}

// ClientOf returns a client that makes one attempt at a destination.
func (e Endpoints) ClientOf(d Destination) (*client.Client, error) {
	config, err := e.Config()
	if err != nil {
		return nil, err
	}
	config.Endpoints, config.RetryFor = []string{d.Endpoint}, time.Nanosecond
	if d.Address != "" {
		// The URL keeps the name, for the Host header and for verifying the certificate.
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(d.Address, port))
		}
		config.HTTP = &http.Client{
			Transport:     &http.Transport{DialContext: dial, TLSClientConfig: config.TLS, DisableKeepAlives: true},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
	}
	return client.New(config)
}

// LeadsTo reports whether the destination reaches address, which is a host:port. The ports must be equal, and the hosts
// must have the same name or share an IP address.
func (d Destination) LeadsTo(ctx context.Context, address string) bool {
	host, port, _ := net.SplitHostPort(address)
	u, err := url.Parse(d.Endpoint)
	if err != nil || port != cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]) {
		return false
	}
	if strings.EqualFold(host, cmp.Or(d.Address, u.Hostname())) { // compare names first, because a stopped pod's name does not resolve
		return true
	}
	ours, _ := net.DefaultResolver.LookupHost(ctx, cmp.Or(d.Address, u.Hostname()))
	theirs, _ := net.DefaultResolver.LookupHost(ctx, host)
	return slices.ContainsFunc(ours, func(ip string) bool { return slices.Contains(theirs, ip) })
}
