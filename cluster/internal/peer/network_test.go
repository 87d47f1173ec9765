package peer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/internal/testkit"
)

// testPort is a network whose identity a test can change.
type testPort struct {
	*Network
	id member.Identity
}

// newPort opens the cluster port of a node that belongs to the given cluster.
func newPort(t testing.TB, nodeID, cluster string, change ...func(*Config)) *testPort {
	t.Helper()
	p := &testPort{id: member.Identity{NodeID: nodeID, Instance: member.NewInstance(), ClusterID: cluster}}
	cfg := Config{
		Listen:   "127.0.0.1:0",
		HTTPAddr: nodeID + ":8400",
		Version:  "test",
		Identity: func() member.Identity { return p.id },
		Logger:   hclog.NewNullLogger(),
	}
	for _, c := range change {
		c(&cfg)
	}
	var err error
	if p.Network, err = Listen(cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

// echo sends a forwarding connection's data back.
func echo(conn net.Conn, _ raft.ServerID) { io.Copy(conn, conn) }

func wantEcho(t *testing.T, conn net.Conn) {
	t.Helper()
	conn.SetDeadline(time.Now().Add(nodetest.Timeout))
	if _, err := conn.Write([]byte("hi")); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 2)
	if _, err := io.ReadFull(conn, buf); err != nil || string(buf) != "hi" {
		t.Fatalf("got %q, %v", buf, err)
	}
	conn.SetDeadline(time.Time{})
}

// Connections to the cluster port that send nothing are bounded, and do not disturb the members' connections.
func TestSilentConnectionsAreBounded(t *testing.T) {
	a, b := newPort(t, "n1", "c"), newPort(t, "n2", "c")
	b.HandleForward(echo)
	conn, err := a.DialForward(t.Context(), b.id.ServerID(), b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	open := func() int {
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(b.open)
	}
	var strangers []net.Conn
	for range 2*maxConnections() + 50 { // waiting for these to time out would take longer than a dial may
		stranger, err := net.Dial("tcp", b.Addr())
		if err != nil {
			t.Fatal(err)
		}
		strangers = append(strangers, stranger)
		if n := open(); n > maxConnections()+1 {
			t.Fatalf("%d connections are open", n)
		}
	}
	wantEcho(t, conn)
	again, err := a.DialForward(t.Context(), b.id.ServerID(), b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	wantEcho(t, again)
	for _, stranger := range strangers {
		stranger.Close()
	}
	testkit.Until(t, "the strangers' connections to close", func() bool { return open() == 2 })
}

func TestForwardConnectionClosesWithItsNetwork(t *testing.T) {
	a, b := newPort(t, "n1", "c"), newPort(t, "n2", "c")
	from := make(chan raft.ServerID, 1)
	b.HandleForward(func(conn net.Conn, id raft.ServerID) { from <- id; echo(conn, id) })
	conn, err := a.DialForward(t.Context(), b.id.ServerID(), b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	wantEcho(t, conn)
	if id := <-from; id != a.id.ServerID() {
		t.Fatalf("the acceptor was told %s", id)
	}
	// Closing a network breaks its open connections at both ends.
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	conn.SetReadDeadline(time.Now().Add(nodetest.Timeout))
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("the other end is still open: %v", err)
	}
}

func TestConnectionsAreRefused(t *testing.T) {
	var members member.List
	b := newPort(t, "n2", "c", func(c *Config) {
		c.Members = func() member.Configuration { return member.Configuration{Members: members, Index: 7} }
	})
	b.HandleForward(echo)
	b.RaftLayer()
	members = member.List{{ID: "n1", Instance: member.NewInstance()}, {ID: "n2", Instance: b.id.Instance}}
	self := b.id.ServerID()
	tests := []struct {
		name string
		from *testPort
		to   raft.ServerID
		want []string
	}{
		{"without a cluster", newPort(t, "n3", ""), self, []string{"n3 does not belong to a cluster yet"}},
		{"other cluster", newPort(t, "n3", "d"), self, []string{"refused", `belongs to cluster c, not to \"d\"`}},
		{"replaced disk at the other end", newPort(t, "n3", "c"), member.ServerID("n2", member.NewInstance()), []string{"refused", "this is " + string(self)}},
		{"another node at the address", newPort(t, "n3", "c"), member.ServerID("n4", member.NewInstance()), []string{"refused", "this is " + string(self)}},
		{"own disk replaced", newPort(t, "n1", "c"), self, []string{"refused", "node n1 is a member with instance " + members[0].Instance, "was replaced"}},
		{"two with one identity", func() *testPort { p := newPort(t, "n2", "c"); p.id = b.id; return p }(), self, []string{"refused", "this node itself"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := tt.from.DialForward(t.Context(), tt.to, b.Addr())
			nodetest.WantError(t, err, tt.want...)
			layer := tt.from.RaftLayer()
			_, err = layer.Dial(RaftAddress(tt.to, raft.ServerAddress(b.Addr())), nodetest.Timeout)
			nodetest.WantError(t, err, tt.want...)
		})
	}
	t.Run("acceptor without a cluster", func(t *testing.T) {
		a, empty := newPort(t, "n1", "c"), newPort(t, "n3", "")
		empty.HandleForward(echo)
		_, err := a.DialForward(t.Context(), empty.id.ServerID(), empty.Addr())
		nodetest.WantError(t, err, "refused", "n3 does not belong to a cluster yet")
	})
	t.Run("a name the configuration lacks", func(t *testing.T) {
		a := newPort(t, "n9", "c")
		conn, err := a.DialForward(t.Context(), self, b.Addr())
		if err != nil {
			t.Fatal(err)
		}
		wantEcho(t, conn)
	})
	t.Run("before Raft and forwarding have started", func(t *testing.T) {
		a, c := newPort(t, "n1", "c"), newPort(t, "n3", "c")
		_, err := a.DialForward(t.Context(), c.id.ServerID(), c.Addr())
		nodetest.WantError(t, err, "refused", "does not accept forwarded requests yet")
		_, err = a.RaftLayer().Dial(RaftAddress(c.id.ServerID(), raft.ServerAddress(c.Addr())), nodetest.Timeout)
		nodetest.WantError(t, err, "refused", "has not started Raft")
		layer := c.RaftLayer()
		layer.Close()
		_, err = a.RaftLayer().Dial(RaftAddress(c.id.ServerID(), raft.ServerAddress(c.Addr())), nodetest.Timeout)
		nodetest.WantError(t, err, "refused", "has not started Raft")
	})
	t.Run("an address that names no server", func(t *testing.T) {
		_, err := newPort(t, "n1", "c").RaftLayer().Dial(raft.ServerAddress(b.Addr()), nodetest.Timeout)
		nodetest.WantError(t, err, "which server to expect")
	})
}

// The acceptor here admits every peer, as a broken version might.
func TestDiallerChecksTheResponder(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var answers = make(chan welcome, 1)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			var h Hello
			if kind, err := readHello(conn, &h); err == nil {
				writeHello(conn, kind, <-answers)
			}
		}
	}()
	a := newPort(t, "n1", "c")
	to := member.ServerID("n2", member.NewInstance())
	for _, tt := range []struct {
		w    welcome
		want string
	}{
		{welcome{ServerID: member.ServerID("n2", member.NewInstance()), ClusterID: "c"}, fmt.Sprint("not ", to)},
		{welcome{ServerID: to, ClusterID: "d"}, `belongs to cluster "d"`},
		{welcome{ServerID: to}, `belongs to cluster ""`},
		{welcome{Refused: "no\nway"}, `refused: "no\nway"`},
	} {
		answers <- tt.w
		_, err := a.DialForward(t.Context(), to, l.Addr().String())
		nodetest.WantError(t, err, tt.want)
	}
	answers <- welcome{ServerID: "nonsense"}
	_, err = a.Status(t.Context(), l.Addr().String())
	nodetest.WantError(t, err, "nonsense")
}

// rawDial opens a connection without sending anything.
func rawDial(t *testing.T, n *testPort) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(nodetest.Timeout))
	return conn
}

func TestBadHellosAreRefused(t *testing.T) {
	t.Parallel() // one of them waits for helloTimeout
	b := newPort(t, "n2", "c")
	b.HandleForward(echo)
	frame := func(version, kind byte, size uint32, body string) []byte {
		f := binary.BigEndian.AppendUint32([]byte{'H', 'W', version, kind}, size)
		return append(f, body...)
	}
	good := `{"server_id":"n1.` + member.NewInstance() + `","cluster_id":"c","to":"` + fmt.Sprint(b.id.ServerID()) + `"}`
	for _, tt := range []struct {
		name string
		send []byte
		want string // in the refusal; empty if it closes without one
	}{
		{"HTTP", []byte("GET / HTTP/1.1\r\n\r\n"), ""},
		{"newer version", frame(2, 'F', 2, "{}"), "unsupported cluster protocol version 2"},
		{"unknown kind", frame(1, 'Z', uint32(len(good)), good), "kind 'Z'"},
		{"too long", frame(1, 'F', maxHello+1, ""), "longer than"},
		{"not JSON", frame(1, 'F', 3, "{x}"), "invalid character"},
		{"a name twice", frame(1, 'F', 16, `{"to":1,"to":22}`), "to"},
		{"nobody", frame(1, 'F', uint32(len(`{"cluster_id":"c","to":"`+b.id.ServerID()+`"}`)), `{"cluster_id":"c","to":"`+fmt.Sprint(b.id.ServerID())+`"}`), "invalid server ID"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			conn := rawDial(t, b)
			if _, err := conn.Write(tt.send); err != nil {
				t.Fatal(err)
			}
			var w welcome
			_, err := readHello(conn, &w)
			if tt.want == "" {
				if err == nil {
					t.Fatalf("answered %+v", w)
				}
				return
			}
			if err != nil || !strings.Contains(w.Refused, tt.want) {
				t.Fatalf("refused %q (%v), want %q", w.Refused, err, tt.want)
			}
			if w.ServerID != "" || w.ClusterID != "" {
				t.Errorf("a refusal tells %+v", w)
			}
			if _, err := conn.Read(make([]byte, 1)); err == nil {
				t.Error("the connection is open")
			}
		})
	}
	t.Run("slow", func(t *testing.T) {
		testkit.SkipIfShort(t, "waits for the handshake timeout")
		t.Parallel()
		conn := rawDial(t, b)
		if _, err := conn.Write([]byte("HW")); err != nil {
			t.Fatal(err)
		}
		// The acceptor closes it; longStop would be this end's own deadline.
		_, err := io.ReadAll(conn)
		if err != nil && errors.Is(err, context.DeadlineExceeded) {
			t.Fatal("a hello may take for ever")
		}
	})
	t.Run("acceptor that never answers", func(t *testing.T) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err = b.Status(ctx, l.Addr().String())
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v", err)
		}
	})
	// After all of these the port still works.
	a := newPort(t, "n1", "c")
	conn, err := a.DialForward(t.Context(), b.id.ServerID(), b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	wantEcho(t, conn)
}

// Requests arrive in the same write as the hello.
func TestHelloReadsNoFurtherThanItsEnd(t *testing.T) {
	b := newPort(t, "n2", "c")
	b.HandleForward(echo)
	var out bytes.Buffer
	h := Hello{To: b.id.ServerID(), ServerID: member.ServerID("n1", member.NewInstance()), ClusterID: "c"}
	if err := writeHello(&out, kindForward, h); err != nil {
		t.Fatal(err)
	}
	out.WriteString("request")
	conn := rawDial(t, b)
	if _, err := conn.Write(out.Bytes()); err != nil {
		t.Fatal(err)
	}
	if _, err := readHello(conn, new(welcome)); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len("request"))
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != "request" {
		t.Fatalf("got %q, %v", got, err)
	}
}

func FuzzReadHello(f *testing.F) {
	var good bytes.Buffer
	writeHello(&good, kindRaft, Hello{To: "n1.x", Initial: member.List{{ID: "n1"}}})
	f.Add(good.Bytes())
	f.Add([]byte("HW\x01S\x00\x00\x00\x02{}"))
	f.Add([]byte("HW\x01S\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var h Hello
		r := bytes.NewReader(b)
		kind, err := readHello(r, &h)
		if err != nil {
			return
		}
		_ = h.refuse(kind, member.Identity{}, member.Configuration{})
		if used := len(b) - r.Len(); used != 8+int(binary.BigEndian.Uint32(b[4:])) {
			t.Fatalf("read %d bytes of a hello", used)
		}
	})
}

func TestStatusDescribesThePeer(t *testing.T) {
	now := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	list := member.List{{ID: "n2", ClusterAddr: "b:1"}}
	b := newPort(t, "n2", "", func(c *Config) {
		c.Now = func() time.Time { return now }
		c.InitialCluster = list
	})
	a := newPort(t, "n1", "")
	s, err := a.Status(t.Context(), b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	if s.ServerID != b.id.ServerID() || s.HasState || s.HTTPAddr != "n2:8400" || s.Version != "test" ||
		s.WallMS != now.UnixMilli() || !s.Initial.SameNodes(list) {
		t.Fatalf("status is %+v", s)
	}
	b.HandleStatus(func(s *Status) { s.Term, s.AppliedIndex, s.Healthy = 7, 9, true })
	b.id.ClusterID, b.id.Initial = "c", member.List{{ID: "n2", Instance: b.id.Instance, ClusterAddr: "b:1"}}
	s, err = a.Status(t.Context(), b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	if s.ServerID != b.id.ServerID() || !s.HasState || s.ClusterID != "c" || s.Term != 7 || s.AppliedIndex != 9 ||
		!s.Healthy || s.Initial[0].Instance != b.id.Instance || s.ClusterAddr != b.Addr() {
		t.Fatalf("status is %+v", s)
	}
}

func TestPeersKeepTheLatestOfEachMember(t *testing.T) {
	a, b := newPort(t, "n1", "c"), newPort(t, "n2", "c")
	old := newPort(t, "n3", "c") // where another instance of n3 is a member
	b.HandleStatus(func(s *Status) { s.AppliedIndex = 5 })
	members := member.List{
		{ID: "n1", Instance: a.id.Instance, ClusterAddr: a.Addr()},
		{ID: "n2", Instance: b.id.Instance, ClusterAddr: b.Addr()},
		{ID: "n3", Instance: member.NewInstance(), ClusterAddr: old.Addr()},
	}
	p := NewMonitor(a.Network, func() member.List { return members })
	p.Poll(t.Context())
	s, ago, ok := p.Latest("n2")
	if !ok || s.AppliedIndex != 5 || s.HTTPAddr != "n2:8400" || ago < 0 || ago > nodetest.Timeout {
		t.Fatalf("n2 is %+v, heard %v ago, %t", s, ago, ok)
	}
	if s, _, _ := p.Latest("n3"); s.ServerID != "" || s.Healthy || s.Reason != "its data directory was replaced" {
		t.Errorf("another instance passes for n3: %+v", s)
	}
	if _, _, ok := p.Latest("n1"); ok {
		t.Error("it asks itself")
	}
	b.Close()
	p.Poll(t.Context())
	if s, _, ok := p.Latest("n2"); !ok || s.AppliedIndex != 5 {
		t.Error("the last answer of a node that is down is gone")
	}
	members = members[:1]
	p.Poll(t.Context())
	if _, _, ok := p.Latest("n2"); ok {
		t.Error("a removed member is kept")
	}
}

func TestClockDifferenceAllowsForTheRoundTrip(t *testing.T) {
	before := time.Date(2026, 5, 1, 0, 0, 0, 500_000, time.UTC)
	after := before.Add(time.Second)
	for _, tt := range []struct{ theirs, want time.Duration }{
		{0, 0}, {time.Second, 0}, {500 * time.Millisecond, 0},
		{-10 * time.Second, 10*time.Second - time.Millisecond + 500*time.Microsecond},
		{11 * time.Second, 10*time.Second - 500*time.Microsecond},
	} {
		s := Status{WallMS: before.Add(tt.theirs).UnixMilli()}
		if got := s.ClockSkew(before, after); got != tt.want {
			t.Errorf("%v: %v, want %v", tt.theirs, got, tt.want)
		}
	}
}

func TestGuessedAddressIsNoForeignCall(t *testing.T) {
	p := newPort(t, "n1", "c")
	for _, guessed := range []bool{false, true} {
		h := Hello{To: member.ServerID("n1", member.NewInstance()), Elsewhere: guessed}
		h.ClusterID, h.HasState = "another", true
		p.check(kindRaft, h, p.id)
		if call := p.TakeForeignCall(); (call == nil) != guessed {
			t.Errorf("guessed: %t, foreign call: %+v", guessed, call)
		}
	}
}
