package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// deployment is the servers that hold marks: one standalone server, or all primaries of a Redis Cluster.
type deployment struct {
	seed      *goredis.Client
	keys      goredis.UniversalClient // routes each command to the server that has its key
	nodes     []node
	clustered bool
	least     lease.Token // the highest minimum mark of any node
}

// node is one server, as discover found it.
type node struct {
	*goredis.Client
	info    info
	library *library // nil if the node has no library of the guard
}

func (n node) guarded() bool { return n.library != nil && !n.library.off }

// discover finds the servers that hold marks, starting from the server of the client seed. It fails unless it reaches
// every primary, because a result for only some shards would be wrong.
func discover(ctx context.Context, seed *goredis.Client) (*deployment, error) {
	s, err := readInfo(ctx, seed)
	if err != nil {
		return nil, err
	}
	if s.sentinel() {
		return nil, errSentinel
	}
	if s.major() < 7 {
		return nil, fmt.Errorf("the guard requires Redis 7.0 or later, not %s", s["redis_version"])
	}
	d := &deployment{seed: seed, keys: seed, clustered: s["cluster_enabled"] == "1"}
	if !d.clustered {
		return d, d.add(ctx, seed)
	}
	shards, err := seed.ClusterShards(ctx).Result()
	if err != nil {
		return nil, fmt.Errorf("listing the cluster's primaries: %w", err)
	}
	addrs, err := primaries(shards, seed.Options())
	if err != nil {
		return nil, err
	}
	if d.keys, err = clusterClient(seed); err != nil {
		return nil, err
	}
	for _, addr := range addrs {
		rdb := connect(seed.Options(), addr)
		if err := d.add(ctx, rdb); err != nil {
			rdb.Close()
			d.close()
			return nil, fmt.Errorf("primary %s: %w", addr, err)
		}
	}
	return d, nil
}

// onGuard calls do with the deployment of a server. It returns ErrNotInstalled if no node has the guard.
func onGuard(ctx context.Context, seed *goredis.Client, do func(*deployment) error) error {
	d, err := discover(ctx, seed)
	if err != nil {
		return err
	}
	defer d.close()
	if !slices.ContainsFunc(d.nodes, node.guarded) {
		return d.missing(ctx)
	}
	return do(d)
}

func (d *deployment) add(ctx context.Context, rdb *goredis.Client) (err error) {
	n := node{Client: rdb}
	if n.info, err = readInfo(ctx, rdb); err != nil {
		return err
	}
	if d.clustered && n.info["role"] != "master" {
		return hint.With(errors.New("it has become a replica"), "retry after the failover")
	}
	if n.library, err = currentLibrary(ctx, rdb); err != nil {
		return err
	}
	if n.library != nil {
		d.least = max(d.least, n.library.least)
	}
	d.nodes = append(d.nodes, n)
	return nil
}

// slots is the number of hash slots in a cluster.
const slots = 16384

// primaries returns the sorted addresses of a cluster's primaries. It includes primaries without slots, which may be
// given some later. It fails unless the primaries serve every slot: a shard whose primary has failed can be listed
// without its slots.
func primaries(shards []goredis.ClusterShard, seed *goredis.Options) (addrs []string, err error) {
	seedHost, _, _ := net.SplitHostPort(seed.Addr)
	var served [slots]bool
	for _, shard := range shards {
		before := len(addrs)
		for _, n := range shard.Nodes {
			if n.Role != "master" || strings.HasPrefix(n.Health, "fail") {
				continue
			}
			port := cmp.Or(n.Port, n.TLSPort)
			if seed.TLSConfig != nil {
				port = cmp.Or(n.TLSPort, n.Port)
			}
			host := cmp.Or(n.Endpoint, seedHost)
			if host == "?" { // the node announces no host name
				host = n.IP
			}
			addrs = append(addrs, net.JoinHostPort(host, strconv.FormatInt(port, 10)))
		}
		if len(addrs) == before && len(shard.Slots) > 0 {
			return nil, fmt.Errorf("the primary of slot %d is down", shard.Slots[0].Start)
		}
		for _, r := range shard.Slots {
			for slot := max(r.Start, 0); slot <= min(r.End, slots-1); slot++ {
				served[slot] = true
			}
		}
	}
	if slot := slices.Index(served[:], false); slot >= 0 {
		return nil, hint.With(fmt.Errorf("no primary serves slot %d, so its marks cannot be reached", slot),
			"retry when all %d slots are covered; redis-cli --cluster check %s shows the gaps", slots, seed.Addr)
	}
	slices.Sort(addrs)
	return addrs, nil
}

// connect returns a client for the cluster's node at addr. It copies the credentials and timeouts from seed, the
// options of the user's client.
func connect(seed *goredis.Options, addr string) *goredis.Client {
	o := &goredis.Options{
		Addr: addr, Protocol: seed.Protocol, MaxRetries: -1, TLSConfig: seed.TLSConfig.Clone(),
		Username: seed.Username, Password: seed.Password,
		CredentialsProvider: seed.CredentialsProvider, CredentialsProviderContext: seed.CredentialsProviderContext,
		DialTimeout: seed.DialTimeout, ReadTimeout: seed.ReadTimeout, WriteTimeout: seed.WriteTimeout,
	}
	host, _, _ := net.SplitHostPort(addr)
	if o.TLSConfig == nil {
		o.Dialer = seed.Dialer
	} else if net.ParseIP(host) == nil || net.ParseIP(o.TLSConfig.ServerName) != nil {
		// Verify the certificate against the node's own host. The exception is a node that announces only an IP
		// address, while the user's client (seed) connects by name. That node is verified against the name in seed.
		o.TLSConfig.ServerName = host
	}
	return goredis.NewClient(o)
}

func (d *deployment) close() {
	if d.clustered {
		d.keys.Close()
		for _, n := range d.nodes {
			n.Close()
		}
	}
}

// each calls do for every node. It stops at the first error, and names the node in the error.
func (d *deployment) each(do func(node) error) error {
	for _, n := range d.nodes {
		if err := do(n); err != nil && d.clustered {
			return fmt.Errorf("primary %s: %w", n.Options().Addr, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// change calls do for every node, and stops at the first error. That error also lists the nodes that were already
// changed.
func (d *deployment) change(do func(node) error) error {
	var done []string
	return d.each(func(n node) error {
		err := do(n)
		if err != nil && len(done) > 0 {
			return hint.With(fmt.Errorf("%w (already applied on %s)", err, strings.Join(done, ", ")),
				"fix the cause and run the command again")
		}
		done = append(done, n.Options().Addr)
		return err
	})
}

// clusterClient returns a client for the cluster that seed belongs to. It fails if seed uses a database other than 0,
// which Valkey 9 allows in a cluster, because the cluster client would silently use database 0.
func clusterClient(seed *goredis.Client) (*goredis.ClusterClient, error) {
	if db := seed.Options().DB; db > 0 {
		return nil, hint.With(fmt.Errorf("the database must be 0 in a cluster, not %d", db),
			"the guard cannot manage marks in a cluster's other databases, so its writers must use database 0 too")
	}
	return goredis.NewClusterClient(&goredis.ClusterOptions{
		Addrs:     []string{seed.Options().Addr},
		NewClient: func(o *goredis.Options) *goredis.Client { return connect(seed.Options(), o.Addr) },
	}), nil
}
