package client

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/client/internal/connect"
)

// route is one destination for attempts: an endpoint or, if the endpoint's name has several addresses, one of those
// addresses. Package policy calls each route an endpoint.
type route struct {
	base  string // the endpoint's URL
	pools *pools // nil with Config.HTTP
	// ordinary is a semaphore for the requests that neither wait in a queue nor are urgent. Its capacity is below the
	// number of connections, so that some stay free for renewals and releases.
	ordinary chan struct{}
}

// pools are the connections of one route. Each kind of request has its own pool, so that no kind can use up another's
// connections.
type pools struct {
	endpoint              *url.URL
	waits, streams, short *connect.Pool
}

// router keeps the routes in step with the addresses of the endpoints' names.
type router struct {
	current      atomic.Pointer[[]*route]
	dialer       *connect.Dialer
	urls         []*url.URL // the parsed endpoints
	onlyName     string     // the only endpoint's host name, if failover depends on that name's addresses
	firstContact sync.Once

	mu    sync.Mutex
	pools [][]*pools // indexed by endpoint, then by the index of its IP address; entries stay if an address disappears
}

func (c *Client) routes() []*route { return *c.router.current.Load() }

// route returns the route that the retry policy has chosen by number. The number wraps around, because it may date from
// a time when there were more routes.
func (c *Client) route(number int) *route {
	routes := c.routes()
	return routes[number%len(routes)]
}

// initRoutes gives each endpoint its first route.
func (c *Client) initRoutes() {
	r := &c.router
	var routes []*route
	for _, base := range c.endpoints {
		u, _ := url.Parse(base) // New has checked the URL
		r.urls, routes = append(r.urls, u), append(routes, &route{base: base})
	}
	_, notAnAddress := netip.ParseAddr(r.urls[0].Hostname())
	if notAnAddress != nil && len(r.urls) == 1 && !c.config.OneAttempt {
		r.onlyName = r.urls[0].Hostname()
	}
	if c.config.HTTP != nil {
		r.current.Store(&routes)
		c.room.resize(newBudget(fileLimit(), len(routes)).waits)
		return
	}
	c.inline, r.pools = true, make([][]*pools, len(c.endpoints))
	r.dialer = connect.NewDialer(c.open, c.updateRoutes)
	c.updateRoutes()
	if r.onlyName != "" {
		// The first attempt is planned before the name is looked up. Assume two addresses, so that the plan allows a
		// second, concurrent attempt, however short RetryFor is.
		c.policy.Resize(2)
	}
}

// lookUpNames starts resolving the host names of all endpoints. It runs before the first request, so that a later
// failover works even if DNS is down by then.
func (c *Client) lookUpNames() {
	for _, u := range c.router.urls {
		// A proxy resolves names itself. Look up a proxied name only if it is the sole endpoint, to warn if it has several
		// addresses among which the client cannot fail over.
		if !isProxied(u) || c.router.onlyName != "" {
			c.router.dialer.LookUp(u.Hostname())
		}
	}
}

// isProxied reports whether requests to u go through a proxy. It must not be called before the first request, because
// net/http reads the environment only once.
func isProxied(u *url.URL) bool {
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: u})
	return proxy != nil
}

// updateRoutes rebuilds the list of addresses to fail over among, after each DNS lookup. It lists the first address of
// every endpoint before the second address of any. Two addresses of one name are more likely to lead to the same node
// than two endpoints are, so this order reaches a different node sooner.
func (c *Client) updateRoutes() {
	r := &c.router
	r.mu.Lock()
	defer r.mu.Unlock()
	slots, total := make([]int, len(c.endpoints)), 0
	for i, u := range r.urls {
		slots[i] = 1
		switch addresses := r.dialer.Addresses(u.Hostname()); {
		case len(addresses) < 2 || c.config.OneAttempt:
		case isProxied(u):
			r.warnOfUnusedAddresses("a proxy", addresses)
		default:
			slots[i] = len(addresses)
		}
		total += slots[i]
	}
	var routes []*route
	limits := newBudget(fileLimit(), total)
	for slot := range slices.Max(slots) {
		for i, base := range c.endpoints {
			if slot >= slots[i] {
				continue
			}
			if slot == len(r.pools[i]) {
				r.pools[i] = append(r.pools[i], c.newPools(r.urls[i], slot, limits))
			}
			to := r.pools[i][slot]
			to.waits.SetLimit(limits.waitConnections)
			to.short.SetLimit(limits.shortConnections)
			routes = append(routes, &route{base, to, make(chan struct{}, limits.ordinaryRequests)})
		}
	}
	same := func(a, b *route) bool { return a.pools == b.pools }
	if old := r.current.Load(); old == nil || !slices.EqualFunc(*old, routes, same) {
		r.current.Store(&routes)
		c.room.resize(limits.waits)
	}
	c.policy.Resize(total)
}

func (c *Client) newPools(endpoint *url.URL, slot int, limits budget) *pools {
	newPool := func(limit int) *connect.Pool {
		p := connect.NewPool(c.router.dialer, slot, c.config.TLS, limit)
		if endpoint.Scheme == "https" {
			p.GetTLS = c.config.GetTLS
		}
		return p
	}
	return &pools{
		endpoint: endpoint, waits: newPool(limits.waitConnections), streams: newPool(0), short: newPool(limits.shortConnections),
	}
}

func (c *Client) eachPool(do func(*connect.Pool)) {
	c.router.mu.Lock()
	all := slices.Concat(c.router.pools...)
	c.router.mu.Unlock()
	for _, to := range all {
		do(to.waits)
		do(to.streams)
		do(to.short)
	}
}

// warnedNames has the host names about which warnOfUnusedAddresses has warned. It is global because the command line
// creates many clients, which should warn only once between them.
var warnedNames sync.Map

// warnOfUnusedAddresses warns once if the only endpoint's name has the addresses of several machines, among which
// chooser (a proxy or Config.HTTP) chooses instead of the client. One IPv4 and one IPv6 address count as one machine.
// So does localhost, to which a hosts file can give more addresses.
func (r *router) warnOfUnusedAddresses(chooser string, addresses []string) {
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	v6 := 0
	for _, address := range addresses {
		if strings.Contains(address, ":") {
			v6++
		}
	}
	if r.onlyName == "" || r.onlyName == "localhost" || max(v6, len(addresses)-v6) < 2 {
		return
	}
	if _, warned := warnedNames.LoadOrStore(r.onlyName, true); !warned {
		slog.Warn(fmt.Sprintf("highwater: %s has several addresses, but the client cannot choose among them through %s, "+
			"so a frozen node can cost a lease; unless the name is a load balancer's, list every node as an endpoint",
			r.onlyName, chooser))
	}
}
