package redis_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
)

// replyFault acts once, when the server has replied to a command that contains word. Its error replaces the reply.
type replyFault struct {
	word string
	act  func() error
}

// faultyNetwork has the next fault of the connections that it has dialed.
type faultyNetwork struct{ atomic.Pointer[replyFault] }

func (n *faultyNetwork) lose(word string, err error) {
	n.Store(&replyFault{word, func() error { return err }})
}

func (n *faultyNetwork) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &faultyConn{Conn: conn, network: n}, nil
}

type faultyConn struct {
	net.Conn
	network *faultyNetwork
	due     *replyFault
	broken  error
}

func (c *faultyConn) Write(p []byte) (int, error) {
	if fault := c.network.Load(); fault != nil && bytes.Contains(p, []byte(fault.word)) {
		c.due = c.network.Swap(nil)
	}
	return c.Conn.Write(p)
}

func (c *faultyConn) Read(p []byte) (int, error) {
	if c.broken != nil {
		return 0, c.broken
	}
	n, err := c.Conn.Read(p)
	if fault := c.due; fault != nil && err == nil {
		c.due = nil
		if c.broken = fault.act(); c.broken != nil {
			return 0, c.broken
		}
	}
	return n, err
}

func (g guard) wantValue(key, want string) {
	g.t.Helper()
	if got, err := g.rdb.Get(g.t.Context(), key).Result(); got != want {
		g.t.Errorf("GET %s returned %q, %v; want %q", key, got, err, want)
	}
}

func TestWriteRunsOnceDespiteLostRepliesRefusalsAndRedirects(t *testing.T) {
	t.Parallel()
	servers, nodes := startCluster(t)
	ctx, g, network := fence.WithToken(t.Context(), fence.Token{Resource: "b", Number: 1}), nodes[0], new(faultyNetwork)
	g.ok(second(redis.Install(ctx, g.rdb)))
	single := goredis.NewClient(&goredis.Options{Addr: servers[0].Addr(), Dialer: network.dial})
	defer single.Close()
	cluster := goredis.NewClusterClient(&goredis.ClusterOptions{
		Addrs: []string{servers[0].Addr()}, Dialer: network.dial, MaxRetries: -1,
	})
	defer cluster.Close()
	key := fenceredis.Key("b", "count")
	write := func(command string, args ...any) fenceredis.Write {
		return fenceredis.Write{Resource: "b", Key: key, Command: command, Args: args}
	}
	exec := func(db fenceredis.DB, writes ...fenceredis.Write) error {
		if len(writes) > 1 {
			return fenceredis.ExecAll(ctx, db, writes...).Err()
		}
		return fenceredis.Exec(ctx, db, "b", key, writes[0].Command, writes[0].Args...).Err()
	}
	increment := write("INCRBY", 100)
	for _, db := range []fenceredis.DB{single, cluster} {
		for _, loss := range []error{io.EOF, os.ErrDeadlineExceeded} {
			for _, c := range []struct {
				writes []fenceredis.Write
				want   error
			}{
				{[]fenceredis.Write{increment}, loss},
				{[]fenceredis.Write{write("SET", 100, "nx")}, loss},
				{[]fenceredis.Write{write("INCR"), write("SET", 100)}, loss},
				{[]fenceredis.Write{write("set", 100, "ex", 3600)}, nil},
				{[]fenceredis.Write{write("SET", 1), write("SETEX", 3600, 100)}, nil},
			} {
				g.ok(g.rdb.Del(ctx, key).Err())
				network.lose("fence_exec", loss)
				if err := exec(db, c.writes...); !errors.Is(err, c.want) {
					t.Errorf("%T: %v returned %v after a lost reply, want %v", db, c.writes, err, c.want)
				}
				g.wantValue(key, "100")
			}
		}
		require := func(replicas string) error { return g.rdb.ConfigSet(ctx, "min-replicas-to-write", replicas).Err() }
		g.ok(require("1"))
		g.fails(exec(db, increment), "NOREPLICAS")
		network.Store(&replyFault{"fence_exec", func() error { return require("0") }})
		g.ok(exec(db, increment))
		g.wantValue(key, "200")
	}

	// The client still sends to the slot's former primary.
	g.ok(g.rdb.Del(ctx, key, fenceredis.MarkKey("b")).Err())
	slot, heir := g.rdb.ClusterKeySlot(ctx, key).Val(), nodes[1]
	g.ok(heir.rdb.Do(ctx, "CLUSTER", "SETSLOT", slot, "IMPORTING", g.rdb.ClusterMyID(ctx).Val()).Err())
	g.ok(heir.rdb.Do(ctx, "CLUSTER", "SETSLOT", slot, "NODE", heir.rdb.ClusterMyID(ctx).Val()).Err())
	g.ok(g.rdb.Do(ctx, "CLUSTER", "SETSLOT", slot, "NODE", heir.rdb.ClusterMyID(ctx).Val()).Err())
	g.ok(exec(cluster, increment))
}

func TestWriteIsRetriedAfterAFailedDial(t *testing.T) {
	t.Parallel()
	g, server := guarded(t)
	var dialed atomic.Bool
	rdb := goredis.NewClient(&goredis.Options{
		Addr: server.Addr(), DialerRetries: 1,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if !dialed.Swap(true) {
				return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	})
	defer rdb.Close()
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 1})
	g.ok(fenceredis.Exec(ctx, rdb, resource, fenceredis.Key(resource, "doc"), "INCR").Err())
	g.want("1", "1", "")
}

func TestRaiseAndResetReportALostReply(t *testing.T) {
	t.Parallel()
	g, server := guarded(t)
	ctx, network := t.Context(), new(faultyNetwork)
	rdb := goredis.NewClient(&goredis.Options{Addr: server.Addr(), Dialer: network.dial})
	defer rdb.Close()
	network.lose("fence_raise", io.EOF)
	if n, err := redis.Raise(ctx, rdb, resource, 900); !errors.Is(err, io.EOF) {
		t.Errorf("Raise returned %d, %v; want the connection's error", n, err)
	}
	network.lose("fence:resets", io.EOF)
	_, err := redis.Reset(ctx, rdb, fence.Reset{To: 5, Authority: "c", Marks: []fence.NamedMark{{Resource: resource, Token: 900}}})
	if records := g.rdb.LLen(ctx, "fence:resets").Val(); !errors.Is(err, io.EOF) || records != 1 {
		t.Errorf("Reset returned %v and left %d records, want the connection's error and 1", err, records)
	}
}
