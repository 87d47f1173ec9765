package system

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/highwater/highwater/test/bench/load"
)

var openACL = zk.WorldACL(zk.PermAll)

// zooKeeperClient holds leases as ephemeral znodes. Only Close interrupts a call.
type zooKeeperClient struct{ *zk.Conn }

// eagerHosts shortens the library's pause of a second after it has tried every node, which would outlast an election.
type eagerHosts struct {
	zk.HostProvider
	shortPauses int // limited, because the library notices Close only during its own
}

func (h *eagerHosts) Next() (addr string, pause bool) {
	if addr, pause = h.HostProvider.Next(); pause && h.shortPauses > 0 {
		h.shortPauses--
		time.Sleep(20 * time.Millisecond)
		return addr, false
	}
	return addr, pause
}

// handshakeLimit is how long a client that knows other nodes waits for a new connection's first response. The library
// would wait for minutes, and every client of a cluster without a leader soon tries the frozen one.
const handshakeLimit = 500 * time.Millisecond

// impatientConn is closed when its timer fires before the first response.
type impatientConn struct {
	net.Conn
	silence *time.Timer
}

func dialImpatiently(network, addr string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, addr, timeout)
	if err != nil {
		return nil, err
	}
	return impatientConn{conn, time.AfterFunc(handshakeLimit, func() { _ = conn.Close() })}, nil
}

func (c impatientConn) Read(p []byte) (int, error) {
	defer c.silence.Stop()
	return c.Conn.Read(p)
}

func (ZooKeeper) dial(_ context.Context, addrs []string) (load.Client, error) {
	const bufferSize = 64 << 10 // the default would allocate 3 MiB per client
	dial := net.DialTimeout
	if len(addrs) > 1 {
		dial = dialImpatiently
	}
	conn, _, err := zk.Connect(addrs, 30*time.Second, zk.WithDialer(dial), zk.WithLogger(log.New(io.Discard, "", 0)),
		zk.WithMaxBufferSize(bufferSize), zk.WithMaxConnBufferSize(bufferSize),
		zk.WithHostProvider(&eagerHosts{zk.NewDNSHostProvider(), 250}))
	if err != nil {
		return nil, err
	}
	if _, _, err := conn.Exists("/"); err != nil { // waits for the session
		conn.Close()
		return nil, err
	}
	return zooKeeperClient{conn}, nil
}

// Acquire is one commit, whose zxid is the token. The library's Create does not return it, but SetData does.
func (c zooKeeperClient) Acquire(_ context.Context, name string) (load.Lease, error) {
	znode := "/" + name
	results, err := c.Multi(
		&zk.CreateRequest{Path: znode, Acl: openACL, Flags: zk.FlagEphemeral},
		&zk.SetDataRequest{Path: znode},
	)
	if err != nil {
		return load.Lease{}, err
	}
	return load.Lease{Name: znode, Token: results[1].Stat.Mzxid}, nil
}

// Wait follows ZooKeeper's lock recipe: each waiter watches only its predecessor.
func (c zooKeeperClient) Wait(_ context.Context, name string) (load.Lease, error) {
	var znode string
	err := c.withZnode("/"+name, func() (err error) {
		znode, err = c.Create("/"+name+"/", nil, zk.FlagEphemeral|zk.FlagSequence, openACL)
		return err
	})
	if err != nil {
		return load.Lease{}, err
	}
	if err := c.awaitTurn(path.Dir(znode), path.Base(znode)); err != nil {
		return load.Lease{}, err
	}
	number, err := strconv.ParseInt(path.Base(znode), 10, 64)
	return load.Lease{Name: znode, Token: number + 1}, err
}

func (c zooKeeperClient) awaitTurn(queue, own string) error {
	for {
		waiters, _, err := c.Children(queue)
		waiters = slices.DeleteFunc(waiters, func(waiter string) bool { return waiter >= own })
		if err != nil || len(waiters) == 0 {
			return err
		}
		_, _, deleted, err := c.GetW(queue + "/" + slices.Max(waiters))
		if err == nil {
			err = (<-deleted).Err
		}
		if err != nil && !errors.Is(err, zk.ErrNoNode) {
			return err
		}
	}
}

// Renew is unsupported: pings keep a whole session alive.
func (zooKeeperClient) Renew(context.Context, load.Lease) error { return errors.ErrUnsupported }

func (c zooKeeperClient) Release(_ context.Context, l load.Lease) error { return c.Delete(l.Name, -1) }

// Next writes a znode and returns its version.
func (c zooKeeperClient) Next(_ context.Context, sequence string) (int64, error) {
	var stat *zk.Stat
	err := c.withZnode("/"+sequence, func() (err error) {
		stat, err = c.Set("/"+sequence, nil, -1)
		return err
	})
	if err != nil {
		return 0, err
	}
	return int64(stat.Version), nil
}

// withZnode runs an operation that needs a znode, and creates that on first use.
func (c zooKeeperClient) withZnode(znode string, operation func() error) error {
	if err := operation(); !errors.Is(err, zk.ErrNoNode) {
		return err
	}
	if _, err := c.Create(znode, nil, 0, openACL); err != nil && !errors.Is(err, zk.ErrNodeExists) {
		return err
	}
	return operation()
}
