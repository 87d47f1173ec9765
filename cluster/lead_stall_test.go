package cluster

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// smallOnlyConn loses large writes, as a path with a wrong MTU does. Heartbeats still pass.
type smallOnlyConn struct {
	net.Conn
	broken *atomic.Bool
}

func (c smallOnlyConn) Write(b []byte) (int, error) {
	if len(b) > 1500 && c.broken.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestLeaderThatCannotCommitStepsDown(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		broken := map[string]*atomic.Bool{}
		c := startCluster(t, 3, func(_ int, c *Config) {
			dial, flag := c.Dial, new(atomic.Bool)
			broken[c.NodeID] = flag
			c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := dial(ctx, addr)
				if err != nil {
					return nil, err
				}
				return smallOnlyConn{conn, flag}, nil
			}
		})
		l := c.leader()
		broken[l.cfg.NodeID].Store(true)
		large := acquire("r", "h", time.Minute)
		large.Metadata = []byte(`{"a":"` + strings.Repeat("x", 1900) + `"}`)
		if _, err := l.Acquire(c.context(), large); err == nil || c.leader() == l {
			t.Errorf("the acquire returned %v, and %s leads", err, c.leader().cfg.NodeID)
		}
		c.mustAcquire(c.leader(), "r", time.Minute)
		broken[l.cfg.NodeID].Store(false)
	})
}

func TestOnlyNodeIsUnreadyWhileItCannotCommit(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var hold atomic.Pointer[chan struct{}]
		c := startCluster(t, 1, func(_ int, c *Config) {
			c.hooks.committed = func(*flight) {
				if resume := hold.Load(); resume != nil {
					<-*resume
				}
			}
		})
		n, resume := c.leader(), make(chan struct{})
		hold.Store(&resume)
		go n.Acquire(c.context(), acquire("r", "h", time.Minute))
		c.eventually("it is unready", func() bool { return n.Ready() != nil })
		close(resume)
		c.waitReady(n.cfg.NodeID)
	})
}
