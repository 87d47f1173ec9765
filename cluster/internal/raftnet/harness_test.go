package raftnet

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/testkit"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// seed is a node's storage and cluster port. It can be restarted at its address.
type seed struct {
	t         testing.TB
	id, dir   string
	addr      string
	kind      storage.Kind
	advertise string
	dial      func(ctx context.Context, addr string) (net.Conn, error)

	beforeWrite atomic.Pointer[func()] // called once, before the next write
	patient     atomic.Bool            // see seedConn

	st  *storage.Store
	net *peer.Network
}

func newSeeds(t testing.TB, ids ...string) (seeds []*seed) {
	for i, id := range ids {
		s := &seed{t: t, id: id, dir: t.TempDir(), addr: testkit.FreeAddr(t), kind: bothKinds[i%2]}
		s.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return seedConn{conn, s}, nil
		}
		t.Cleanup(s.stop)
		seeds = append(seeds, s)
	}
	return seeds
}

// seedConn extends the deadlines of a patient seed. A busy machine can need longer than rpcTimeout for a response. Raft
// then retries, but a test that plays a member sends each request only once.
type seedConn struct {
	net.Conn
	seed *seed
}

func (c seedConn) SetDeadline(deadline time.Time) error {
	if c.seed.patient.Load() && deadline.After(time.Now()) {
		deadline = deadline.Add(nodetest.Timeout)
	}
	return c.Conn.SetDeadline(deadline)
}

func (s *seed) start() {
	s.t.Helper()
	var err error
	options := storage.Options{Dir: s.dir, Kind: s.kind, SegmentBytes: 4 << 10, BeforeWrite: func() error {
		if f := s.beforeWrite.Swap(nil); f != nil {
			(*f)()
		}
		return nil
	}}
	if s.st, err = storage.Open(options); err != nil {
		s.t.Fatal(err)
	}
	if err := s.st.AdoptNodeID(s.id); err != nil {
		s.t.Fatal(err)
	}
	s.net, err = peer.Listen(peer.Config{Listen: s.addr, Advertise: s.advertise, Identity: s.st.Identity, Dial: s.dial})
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *seed) stop() {
	if s.net != nil {
		s.net.Close()
		s.st.Close()
		s.net, s.st = nil, nil
	}
}

// blockNextWrite makes the next write wait for resume. blocked is closed when it has begun.
func (s *seed) blockNextWrite() (blocked <-chan struct{}, resume func()) {
	began, resumed := make(chan struct{}), make(chan struct{})
	s.beforeWrite.Store(new(func() {
		close(began)
		<-resumed
	}))
	return began, sync.OnceFunc(func() { close(resumed) })
}

// wipe replaces the disk.
func (s *seed) wipe() {
	s.stop()
	s.dir = s.t.(*testing.T).TempDir()
}

// form starts the seeds and writes their first configuration.
func form(t testing.TB, seeds ...*seed) {
	t.Helper()
	var list member.List
	for _, s := range seeds {
		s.start()
		list = append(list, member.Member{ID: s.id, Instance: s.st.Identity().Instance, ClusterAddr: s.net.Addr()})
	}
	for _, s := range seeds {
		if err := s.st.Initialize(member.Identity{NodeID: s.id, ClusterID: list.ClusterID(), Initial: list}); err != nil {
			t.Fatal(err)
		}
	}
}

var bothKinds = []storage.Kind{storage.WAL, storage.Bolt}

func eachKind(t *testing.T, f func(t *testing.T, kind storage.Kind)) {
	for _, kind := range bothKinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			f(t, kind)
		})
	}
}

func wantLog(t testing.TB, log raft.LogStore, first, last uint64) {
	t.Helper()
	f, err := log.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	l, err := log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	if f != first || l != last {
		t.Fatalf("log is %d to %d, want %d to %d", f, l, first, last)
	}
}

// raftNode is Raft on a seed, with a state machine that only keeps what it got.
type raftNode struct {
	*seed
	raft      *raft.Raft
	transport *Transport
	kept      *keeper
	raftLog   *nodetest.Log
}

// keeper is a state machine that keeps every entry.
type keeper struct {
	mu       sync.Mutex
	Entries  []string
	restored int
	change   chan struct{}
}

func noRaft() *raft.Raft { return nil }

func (k *keeper) Apply(l *raft.Log) any {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.Entries = append(k.Entries, strings.TrimSpace(string(l.Data)))
	k.changed()
	return nil
}

func (k *keeper) changed() {
	if k.change != nil {
		close(k.change)
		k.change = nil
	}
}

func (k *keeper) Snapshot() (raft.FSMSnapshot, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return keptSnapshot(slices.Clone(k.Entries)), nil
}

func (k *keeper) Restore(r io.ReadCloser) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.restored++
	k.Entries = nil
	defer k.changed()
	return json.UnmarshalRead(r, &k.Entries)
}

func (k *keeper) last() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.Entries) == 0 {
		return ""
	}
	return k.Entries[len(k.Entries)-1]
}

func (k *keeper) all() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.Entries)
}

// wait returns when the last entry is as wanted.
func (k *keeper) wait(t testing.TB, want string) {
	t.Helper()
	stop := time.After(nodetest.Timeout)
	for {
		k.mu.Lock()
		if k.change == nil {
			k.change = make(chan struct{})
		}
		change, n := k.change, len(k.Entries)
		reached := n > 0 && k.Entries[n-1] == want
		k.mu.Unlock()
		if reached {
			return
		}
		select {
		case <-change:
		case <-stop:
			t.Fatalf("%q did not come; %d entries, last %q", want, n, k.last())
		}
	}
}

type keptSnapshot []string

func (s keptSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.MarshalWrite(sink, s); err != nil {
		sink.Cancel()
		return err
	}
	return sink.Close()
}

func (keptSnapshot) Release() {}

// startRaft starts Raft on a seed that is started and bootstrapped.
func startRaft(t testing.TB, s *seed) *raftNode {
	t.Helper()
	n := &raftNode{seed: s, kept: &keeper{}, raftLog: &nodetest.Log{}}
	logger := hclog.New(&hclog.LoggerOptions{Output: n.raftLog, Level: hclog.Info})
	var running atomic.Pointer[raft.Raft]
	n.transport = New(s.net, s.st, running.Load, time.Second, logger)
	config := raft.DefaultConfig()
	config.LocalID = s.st.Identity().ServerID()
	config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = time.Second, time.Second, time.Second
	config.CommitTimeout = 5 * time.Millisecond
	config.SnapshotThreshold, config.TrailingLogs = 1<<20, 4 // snapshots when asked
	config.Logger = logger
	var err error
	n.raft, err = raft.NewRaft(config, n.kept, n.transport.Log(), s.st.RaftStable(), s.st.Snapshots, n.transport)
	if err != nil {
		t.Fatal(err)
	}
	running.Store(n.raft)
	t.Cleanup(func() {
		n.halt()
		if t.Failed() {
			t.Logf("Raft of %s:\n%s", s.id, n.raftLog)
		}
	})
	return n
}

// halt stops Raft, its connections first: a call that waits for another node
// would keep it.
func (n *raftNode) halt() {
	done := n.raft.Shutdown()
	if n.net != nil {
		n.net.Close()
	}
	done.Error()
	n.seed.stop()
}

// waitLeader returns the leader among nodes when all of them know it.
func waitLeader(t testing.TB, nodes ...*raftNode) (leader *raftNode) {
	t.Helper()
	testkit.Until(t, "a leader that all nodes know", func() bool {
		for _, leader = range nodes {
			known := 0
			for _, other := range nodes {
				if addr, id := other.raft.LeaderWithID(); id == leader.st.Identity().ServerID() {
					if string(addr) != leader.net.Addr() {
						t.Fatalf("LeaderWithID() returned the address %q, want %q", addr, leader.net.Addr())
					}
					known++
				}
			}
			if leader.raft.State() == raft.Leader && known == len(nodes) {
				return true
			}
		}
		return false
	})
	return leader
}

// apply proposes e<from> to e<to>. They are padded so that a few dozen fill a
// segment: raft-wal continues reading what was cut from the front of one.
func (n *raftNode) apply(t testing.TB, from, to int) {
	t.Helper()
	for i := from; i <= to; i++ {
		if err := n.raft.Apply(fmt.Appendf(nil, "%-400s", fmt.Sprint("e", i)), nodetest.Timeout).Error(); err != nil {
			t.Fatal(err)
		}
	}
}

// others are the nodes but for one.
func others(nodes []*raftNode, but *raftNode) []*raftNode {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *raftNode) bool { return n == but })
}

func formRaft(t testing.TB, seeds ...*seed) []*raftNode {
	t.Helper()
	form(t, seeds...)
	var nodes []*raftNode
	for _, s := range seeds {
		nodes = append(nodes, startRaft(t, s))
	}
	return nodes
}

// fakeLeader is another member, at whose calls a test has a follower act.
type fakeLeader struct {
	t         *testing.T
	follower  *raftNode
	transport *Transport
	header    raft.RPCHeader
	seed      *seed
}

// newFollower starts n1 of three, of which n2 is the test.
func newFollower(t *testing.T, kind storage.Kind) (*raftNode, *fakeLeader) {
	seeds := newSeeds(t, "n1", "n2", "n3")
	for _, s := range seeds {
		s.kind = kind
	}
	form(t, seeds...)
	f := startRaft(t, seeds[0])
	return f, impersonate(t, seeds[1], f)
}

// newFollowerOfTwo starts n1 of three, of which the test plays both others.
func newFollowerOfTwo(t *testing.T) (f *raftNode, n2, n3 *fakeLeader) {
	seeds := newSeeds(t, "n1", "n2", "n3")
	form(t, seeds...)
	f = startRaft(t, seeds[0])
	return f, impersonate(t, seeds[1], f), impersonate(t, seeds[2], f)
}

// impersonate lets the test speak for a member that runs no Raft.
func impersonate(t *testing.T, s *seed, follower *raftNode) *fakeLeader {
	s.patient.Store(true)
	transport := New(s.net, s.st, noRaft, time.Second, hclog.NewNullLogger())
	t.Cleanup(func() { transport.Close() })
	return &fakeLeader{t, follower, transport, transport.header(), s}
}

// serve passes the member's incoming RPCs to handle until the test ends.
func (l *fakeLeader) serve(handle func(raft.RPC)) {
	go func() {
		for {
			select {
			case rpc := <-l.transport.Consumer():
				handle(rpc)
			case <-l.t.Context().Done():
				return
			}
		}
	}()
}

// send sends a request exactly as it is, and reports whether it was accepted.
func (l *fakeLeader) send(req *raft.AppendEntriesRequest) bool {
	req.RPCHeader = l.header
	var resp raft.AppendEntriesResponse
	id, addr := l.to()
	return l.transport.send(id, addr, req, &resp) == nil && resp.Success
}

// requestVote reports whether the follower votes for this member, whose log is the longest.
func (l *fakeLeader) requestVote(term uint64) bool {
	req := &raft.RequestVoteRequest{
		RPCHeader: l.header, Term: term, LastLogIndex: 1000, LastLogTerm: term - 1, LeadershipTransfer: true,
	}
	var resp raft.RequestVoteResponse
	id, addr := l.to()
	return l.transport.RequestVote(id, addr, req, &resp) == nil && resp.Granted
}

func (l *fakeLeader) to() (raft.ServerID, raft.ServerAddress) {
	return l.follower.st.Identity().ServerID(), raft.ServerAddress(l.follower.addr)
}

// entries sends entries first to last of a term, all of them committed up to
// commit.
func (l *fakeLeader) entries(prevTerm, first, last, term, commit uint64) {
	l.t.Helper()
	req := &raft.AppendEntriesRequest{RPCHeader: l.header, Term: term, PrevLogEntry: first - 1, PrevLogTerm: prevTerm, LeaderCommitIndex: commit}
	for i := first; i <= last; i++ {
		req.Entries = append(req.Entries, &raft.Log{Index: i, Term: term, Type: raft.LogCommand, Data: fmt.Appendf(nil, "e%d", i)})
	}
	var resp raft.AppendEntriesResponse
	id, addr := l.to()
	if err := l.transport.AppendEntries(id, addr, req, &resp); err != nil || !resp.Success {
		l.t.Fatalf("append of %d to %d: %+v, %v", first, last, resp, err)
	}
}

func (l *fakeLeader) snapshot(index, snapTerm, term uint64) (raft.InstallSnapshotResponse, error) {
	data := `["snapshot"]`
	req := &raft.InstallSnapshotRequest{
		RPCHeader: l.header, SnapshotVersion: 1, Term: term, LastLogIndex: index, LastLogTerm: snapTerm,
		Configuration: raft.EncodeConfiguration(l.follower.st.Identity().Initial.AsVoters()), ConfigurationIndex: 1, Size: int64(len(data)),
	}
	var resp raft.InstallSnapshotResponse
	id, addr := l.to()
	err := l.transport.InstallSnapshot(id, addr, req, &resp, strings.NewReader(data))
	return resp, err
}
