package blocktest

import (
	"io"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/mytest"
	"github.com/highwater/highwater/internal/testkit/pgtest"
)

const costPage = "docs/reference/transactions.md"

// latency delays each response. Otherwise one could overtake the rest of a pipelined request, which would count twice.
const latency = 3 * time.Millisecond

// Counted is a database whose Address leads through a relay that counts round trips.
type Counted struct {
	*Database
	trips    atomic.Int64
	awaiting atomic.Bool // a client has sent data since the server last did
}

// CountedDatabases returns those of [Databases] that have a server.
func CountedDatabases(t *testing.T) (all []*Counted) {
	for _, db := range Databases(t, pgtest.Start(t), mytest.Start(t)) {
		c := &Counted{Database: db}
		switch db.Kind {
		case "postgresql":
			u, err := url.Parse(db.Address)
			testkit.Must(t, err)
			u.Host = c.relay(t, "tcp", "127.0.0.1:0", u.Host)
			db.Address = u.String()
		case "mysql":
			db.Address = c.relay(t, "unix", filepath.Join(t.TempDir(), "s"), db.Address)
		default:
			continue
		}
		all = append(all, c)
	}
	return all
}

// CheckRoundTrips compares the round trips that a helper adds to a transaction with its row in the manual's table.
func (c *Counted) CheckRoundTrips(t *testing.T, row string, helper Helper) {
	const unfenced = 3 // BEGIN, the write and COMMIT
	var added []int64
	counting := func(t *testing.T, db *Database, resource string, body func(Do) error) Report {
		before := c.trips.Load()
		report := helper(t, db, resource, body)
		added = append(added, c.trips.Load()-before-unfenced)
		return report
	}
	// Some blocks also connect, prepare a statement, or check a connection that was idle. So the least count applies.
	for range 10 {
		if r := Run(t, c.Database, counting, []string{"write"}); r.Outcome != Success || Judge(r) != nil {
			t.Fatalf("%s (%s): got %+v, want a checked write", row, c, r)
		}
	}
	if got, want := strconv.FormatInt(slices.Min(added), 10), c.published(t, row); got != want {
		t.Errorf("%s (%s) adds %s round trips, the least of %v, but %s says %s", row, c, got, added, costPage, want)
	}
}

func (c *Counted) published(t *testing.T, row string) string {
	for line := range strings.Lines(testkit.Read(t, costPage)) {
		if rest, found := strings.CutPrefix(line, "| "+row+" |"); found {
			column := slices.Index([]string{"postgresql", "mysql"}, c.Kind)
			return strings.TrimSpace(strings.Split(rest, "|")[column])
		}
	}
	t.Fatalf("%s has no row %q", costPage, row)
	return ""
}

// relay forwards connections from an address to the server, and returns the address at which it listens.
func (c *Counted) relay(t *testing.T, network, address, target string) string {
	listener, err := net.Listen(network, address)
	testkit.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server, err := net.Dial(network, target)
			if err != nil {
				client.Close()
				continue
			}
			go c.forward(server, client, true)
			go c.forward(client, server, false)
		}
	}()
	return listener.Addr().String()
}

// forward counts a round trip when the server starts to respond, and before the client can see that.
func (c *Counted) forward(to io.WriteCloser, from io.Reader, isRequest bool) {
	defer to.Close()
	buffer := make([]byte, 64<<10)
	for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
		if isRequest {
			c.awaiting.Store(true)
		} else if c.awaiting.Load() {
			time.Sleep(latency)
			c.awaiting.Store(false)
			c.trips.Add(1)
		}
		to.Write(buffer[:n])
	}
}
