package main

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/client"
)

// destination is where a command that must reach every node finds one: an endpoint, or one address of its name.
type destination struct {
	Endpoint string `json:"endpoint"`
	Address  string `json:"address,omitempty"` // set only if the name stands for several machines
}

func (d destination) String() string {
	if d.Address == "" {
		return d.Endpoint
	}
	return d.Endpoint + " (" + d.Address + ")"
}

// destinations looks up the endpoints' names. The result is in the order of the flag.
func (f endpointFlags) destinations(ctx context.Context) []destination {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	found := make([][]destination, len(f.Endpoints))
	var lookups sync.WaitGroup
	for i, endpoint := range f.Endpoints {
		lookups.Go(func() {
			for _, address := range machinesOf(ctx, endpoint) {
				found[i] = append(found[i], destination{endpoint, address.String()})
			}
			if found[i] == nil {
				found[i] = []destination{{Endpoint: endpoint}}
			}
		})
	}
	lookups.Wait()
	return slices.Concat(found...)
}

// machinesOf returns the addresses of an endpoint's name, if it has several of one family and no proxy chooses among
// them. It leaves errors to the request that follows.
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

// clientOf returns a client that makes one attempt at a destination.
func (f endpointFlags) clientOf(d destination) (*client.Client, error) {
	config, err := f.config()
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
