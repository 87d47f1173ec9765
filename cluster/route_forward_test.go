package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// quiet keeps a node from connecting to the leader, which would replace the connections that a test opens in its name.
// It holds a mutex, which would stop simulated time.
func (c *testCluster) quiet(n *Node) {
	n.leader.mu.Lock()
	c.Cleanup(n.leader.mu.Unlock)
}

// forwarder opens a forwarding connection to the leader for the test to drive.
func (c *testCluster) forwarder(from, to *Node) net.Conn {
	c.Helper()
	conn, err := from.network.DialForward(c.context(), to.serverID, to.network.Addr())
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(nodetest.Timeout))
	return conn
}

// frameOutcome is one outcome in a frame.
type frameOutcome struct {
	id      uint64
	outcome outcome
	data    []byte
}

func readOutcomes(t testing.TB, conn net.Conn) (outcomes []frameOutcome) {
	t.Helper()
	frame, err := readFrame(conn)
	if err != nil {
		t.Fatal(err)
	}
	f := frameReader{b: frame}
	for f.more() {
		outcomes = append(outcomes, frameOutcome{f.uvarint(), outcome(f.byte()), f.bytes()})
	}
	if err := f.finish(); err != nil {
		t.Fatal(err)
	}
	return outcomes
}

func acquireBytes(resource string, id byte) []byte {
	return fsm.AppendCommand(nil, fsm.Acquire{Resources: []string{resource}, Holder: "h", TTL: 60_000, Request: lease.RequestID{id}})
}

// Forwarded requests are validated before they reach the log, where an undecodable one would stop every node.
func TestForwardedRequestsAreDecodedBeforeTheLog(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, steady)
	leader, follower := c.leader(), c.follower()
	c.quiet(follower)
	term := leader.leader.current().term
	conn := c.forwarder(follower, leader)
	before := leader.machine.Info().Index
	for what, sent := range map[string]*call{
		"unknown command":     {request: request{kind: callWrite}, data: []byte{77}},
		"empty command":       {request: request{kind: callWrite}},
		"trailing byte":       {request: request{kind: callWrite}, data: append(acquireBytes("a", 1), 0)},
		"cut command":         {request: request{kind: callWrite}, data: acquireBytes("a", 1)[:20]},
		"token floor":         {request: request{kind: callWrite}, data: fsm.AppendCommand(nil, fsm.SetFloor{Floor: 1})},
		"unknown query":       {request: request{kind: callRead}, data: []byte{77}},
		"unknown request":     {request: request{kind: 9}, data: acquireBytes("a", 1)},
		"command as query":    {request: request{kind: callRead}, data: acquireBytes("a", 1)},
		"query as a command":  {request: request{kind: callWrite}, data: fsm.AppendQuery(nil, fsm.ListLeases{Limit: 1})},
		"overlong everything": {request: request{kind: callWrite}, data: bytes.Repeat([]byte{2}, 5000)},
	} {
		sent.id, sent.term = 7, term
		if _, err := conn.Write(appendRequests(nil, []*call{sent})); err != nil {
			t.Fatal(what, err)
		}
		o := readOutcomes(t, conn)
		if len(o) != 1 || o[0].id != 7 || o[0].outcome != outcomeRefused {
			t.Fatalf("%s: %+v", what, o)
		}
		var refused *lease.Error
		if sent.kind == callRead {
			a, err := fsm.DecodeAnswer(o[0].data)
			if err != nil {
				t.Fatal(what, err)
			}
			refused = a.Err
		} else {
			r, err := fsm.DecodeResult(o[0].data)
			if err != nil {
				t.Fatal(what, err)
			}
			refused = r.Err
		}
		if refused == nil || refused.Code != lease.CodeInternal || refused.Applied != lease.AppliedNo {
			t.Errorf("%s: %v", what, refused)
		}
	}
	if after := leader.machine.Info().Index; after != before {
		t.Errorf("entries %d to %d were written", before+1, after)
	}
	// Requests for another term are dropped.
	for _, wrong := range []uint64{0, term - 1, term + 1, math.MaxUint64} {
		conn.Write(appendRequests(nil, []*call{{kind: callWrite, id: 8, term: wrong, data: acquireBytes("a", 1)}}))
		if o := readOutcomes(t, conn); len(o) != 1 || o[0].outcome != outcomeNotApplied {
			t.Errorf("for term %d: %+v", wrong, o)
		}
	}
	// A valid request succeeds.
	conn.Write(appendRequests(nil, []*call{{kind: callWrite, id: 9, term: term, data: acquireBytes("a", 1)}}))
	if r, err := fsm.DecodeResult(readOutcomes(t, conn)[0].data); err != nil || r.Lease.Token != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestMalformedFramesCloseTheConnection(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, steady)
	leader, follower := c.leader(), c.follower()
	c.quiet(follower)
	term := leader.leader.current().term
	good := appendRequests(nil, []*call{{kind: callWrite, id: 1, term: term, data: acquireBytes("a", 1)}})
	before := leader.machine.Info().Index
	for what, frame := range map[string][]byte{
		"too long":      binary.BigEndian.AppendUint32(nil, maxFrame+1),
		"empty":         {0, 0, 0, 0},
		"no request":    {0, 0, 0, 1, 1},
		"trailing byte": withLength(append(good[4:len(good):len(good)], 0)),
		"cut request":   withLength(good[4 : len(good)-1]),
		"count":         withLength(append(binary.AppendUvarint(nil, term), 0xff, 0xff, 0xff, 0x7f)),
		"length":        withLength(append(binary.AppendUvarint(nil, term), 1, 1, 1, 0xff, 0x7f, 0)),
	} {
		conn := c.forwarder(follower, leader)
		conn.Write(frame)
		if _, err := readFrame(conn); err == nil {
			t.Errorf("%s: answered", what)
		} else if errors.Is(err, errFrame) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if after := leader.machine.Info().Index; after != before {
		t.Errorf("entries %d to %d were written", before+1, after)
	}
}

func withLength(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// A node's new connection is served only once no more requests can arrive on its old one.
func TestNewConnectionClosesTheOldOne(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, steady)
	leader, follower := c.leader(), c.follower()
	c.quiet(follower)
	term := leader.leader.current().term
	old := c.forwarder(follower, leader)
	old.Write(appendRequests(nil, []*call{{kind: callWrite, id: 1, term: term, data: acquireBytes("a", 1)}}))
	readOutcomes(t, old)
	fresh := c.forwarder(follower, leader)
	fresh.Write(appendRequests(nil, []*call{{kind: callWrite, id: 1, term: term, data: acquireBytes("a", 1)}}))
	if r, err := fsm.DecodeResult(readOutcomes(t, fresh)[0].data); err != nil || r.Lease.Token != 1 {
		t.Errorf("the same request again: %+v, %v", r, err)
	}
	if _, err := readFrame(old); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the old connection is served beside the new one: %v", err)
	}
}

// The locator opens such a connection for its handshake.
func TestConnectionWithoutAFrameReplacesNothing(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, steady)
		leader, follower := c.leader(), c.follower()
		c.mustAcquire(follower, "r", time.Minute)
		inUse := leader.forwardServer.connection(follower.cfg.NodeID)
		c.forwarder(follower, leader)
		time.Sleep(time.Second)
		if got := leader.forwardServer.connection(follower.cfg.NodeID); got != inUse || got == nil {
			t.Errorf("after an idle connection, the follower's is %p, want %p as before", got, inUse)
		}
	})
}

// What was not written when a connection broke is not applied; the outcome of the
// rest is unknown.
func TestBrokenConnectionReportsWhatWasNotSent(t *testing.T) {
	t.Parallel()
	o := &outbound{node: &newNode(Config{}).routeLayer, wake: task.NewSignal(), sent: make(map[uint64]*call)}
	written, queued, other := newCall(request{kind: callWrite}), newCall(request{kind: callWrite}), newCall(request{kind: callWrite})
	written.term, queued.term, other.term = 1, 1, 1
	if !o.add(written) {
		t.Fatal("refused")
	}
	batch, ok := o.take(nil)
	if !ok || len(batch) != 1 || batch[0] != written {
		t.Fatal(batch, ok)
	}
	o.add(queued)
	o.close()
	<-written.done
	<-queued.done
	if written.outcome != outcomeUnknown || queued.outcome != outcomeNotApplied {
		t.Errorf("written %d, queued %d", written.outcome, queued.outcome)
	}
	if o.add(other) {
		t.Error("taken by a broken connection")
	}
	if _, ok := o.take(nil); ok {
		t.Error("written to a broken connection")
	}
}

// A frame has requests for one term only, and a bounded size.
func TestFramesAreOfOneTermAndBounded(t *testing.T) {
	t.Parallel()
	o := &outbound{node: &newNode(Config{}).routeLayer, wake: task.NewSignal(), sent: make(map[uint64]*call)}
	gone := &call{kind: callWrite, term: 1, done: make(chan struct{}, 1)}
	gone.withdraw()
	o.add(gone)
	if gone.withdraw() || gone.take() {
		t.Error("a call has two fates")
	}
	big := bytes.Repeat([]byte{1}, fullFrame/4)
	for _, term := range []uint64{1, 1, 1, 1, 1, 1, 2, 1} {
		o.add(&call{kind: callWrite, term: term, data: big})
	}
	var sizes []int
	for {
		batch, _ := o.take(nil)
		if len(batch) == 0 {
			break
		}
		for _, c := range batch {
			if c.term != batch[0].term || c == gone {
				t.Errorf("a call of term %d in a frame of term %d", c.term, batch[0].term)
			}
		}
		sizes = append(sizes, len(batch))
	}
	if len(sizes) != 4 || sizes[0] != 4 || sizes[1] != 2 || sizes[2] != 1 || sizes[3] != 1 {
		t.Errorf("frames of %v", sizes)
	}
}

func FuzzRequestFrame(f *testing.F) {
	f.Add(appendRequests(nil, []*call{{kind: callWrite, id: 1, term: 3, data: acquireBytes("a", 1)}, {kind: callRead, id: 300}})[4:])
	f.Add([]byte{1, 1, 1, 3, 0})
	f.Add([]byte{})
	n := newNode(Config{})
	f.Fuzz(func(t *testing.T, frame []byte) {
		in := &inbound{node: &n.routeLayer, wake: task.NewSignal()}
		err := in.requests(bytes.Clone(frame))
		if err != nil && !errors.Is(err, errFrame) {
			t.Error(err)
		}
		// Without a leader, nothing can have been applied, and only refusals are results.
		for _, c := range in.settled {
			if c.outcome != outcomeNotApplied && c.refused == nil {
				t.Errorf("%+v", c)
			}
		}
	})
}

func FuzzOutcomeFrame(f *testing.F) {
	f.Add([]byte{1, 1, 2, 3, 4, 2, 3, 0})
	f.Add([]byte{1, 9, 0})
	notice := fsm.AppendResult(make([]byte, len(lease.RequestID{})), fsm.Result{Token: 1})
	f.Add(append([]byte{noticeID, 1, byte(len(notice))}, notice...))
	n := newNode(Config{})
	f.Fuzz(func(t *testing.T, frame []byte) {
		o := &outbound{node: &n.routeLayer, wake: task.NewSignal(), sent: make(map[uint64]*call)}
		for range 3 {
			o.add(newCall(request{kind: callWrite}))
		}
		o.probe = newCall(request{kind: callProbe})
		o.add(o.probe)
		batch, _ := o.take(nil)
		o.outcomes(frame)
		o.close()
		// Whatever the frame contains, each call is finished once.
		for _, c := range batch[:3] {
			select {
			case <-c.done:
			default:
				t.Error("a call without a fate")
			}
		}
	})
}

// The largest possible answers fit in a frame. A larger one would break the connection to the leader, and fail all its
// requests.
func TestLargestAnswersFit(t *testing.T) {
	heavy(t)
	s := fsm.New()
	apply := func(commands ...fsm.Command) {
		t.Helper()
		var encoded [][]byte
		for _, c := range commands {
			encoded = append(encoded, fsm.AppendCommand(nil, c))
		}
		out, err := s.Apply(s.Info().Index+1, 1, fsm.AppendEntry(nil, 1, 0, 0, encoded...))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range out.Results {
			if r.Err != nil {
				t.Fatal(r.Err)
			}
		}
	}
	n := 0
	name := func() string { n++; return fmt.Sprintf("%0*d", lease.MaxName, n) }
	names := func(n int) (all []string) {
		for range n {
			all = append(all, name())
		}
		return all
	}
	caller := lease.Caller{Name: strings.Repeat("k", lease.MaxCaller), Operate: true}
	largest := fsm.Acquire{
		Holder: strings.Repeat("h", lease.MaxHolder), TTL: lease.MaxTTL.Milliseconds(), Caller: caller, Node: strings.Repeat("n", 64),
		Metadata: fmt.Appendf(nil, `{"a":"%0*d"}`, lease.MaxMetadata-8, 0),
	}
	apply(fsm.SetFloor{})
	for range lease.MaxPage/lease.MaxResources + 1 {
		a := largest
		a.Resources = names(lease.MaxResources)
		apply(a)
	}
	taken := name()
	a := largest
	a.Resources = []string{taken}
	apply(a)
	a.Metadata, a.Wait = nil, a.TTL
	for i := range 10_000 {
		a.Request = lease.RequestID{1, 14: byte(i >> 8), 15: byte(i)}
		apply(a)
	}
	for i := range byte(20) {
		on := fsm.CreateSession{ID: lease.SessionID{i + 1}, Holder: largest.Holder, TTL: largest.TTL, Caller: caller}
		apply(on)
		a := fsm.Acquire{Holder: "h", Session: on.ID, Caller: caller}
		for range lease.MaxSessionLeases/lease.MaxResources + 1 {
			a.Resources = names(lease.MaxResources)
			apply(a)
		}
	}
	for what, query := range map[string]fsm.Query{
		"a page of leases":   fsm.ListLeases{Page: lease.Page{Limit: lease.MaxPage}},
		"a queue":            fsm.GetQueue{Resource: taken},
		"a page of sessions": fsm.ListSessions{Page: lease.Page{Limit: lease.MaxPage}, Caller: caller},
	} {
		size := len(fsm.AppendAnswer(nil, s.Query(query)))
		if size < fullFrame || size > maxFrame-2*fullFrame {
			t.Errorf("%s has %d bytes", what, size)
		}
	}
}
