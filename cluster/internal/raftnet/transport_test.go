package raftnet

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/testkit"
)

func TestRaftOverTheClusterPort(t *testing.T) {
	t.Parallel()
	nodes := formRaft(t, newSeeds(t, "n1", "n2", "n3")...)
	leader := waitLeader(t, nodes...)
	leader.apply(t, 1, 50)
	for _, n := range nodes {
		n.kept.wait(t, "e50")
		if strings.Contains(n.raftLog.String(), "pre-vote is disabled") {
			t.Error("pre-vote is lost")
		}
	}
	// The leader dies, the other two continue, and it returns.
	leader.halt()
	rest := others(nodes, leader)
	next := waitLeader(t, rest...)
	next.apply(t, 51, 60)
	leader.start()
	back := startRaft(t, leader.seed)
	back.kept.wait(t, "e60")
}

// All nodes restart at new addresses, to which the names in the configuration resolve.
func TestNewAddressesUnderOldNames(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	addrs := map[string]string{}
	dial := func(ctx context.Context, name string) (net.Conn, error) {
		mu.Lock()
		addr := addrs[name]
		mu.Unlock()
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	seeds := newSeeds(t, "n1", "n2", "n3")
	for _, s := range seeds {
		s.advertise, s.dial = s.id+".test:8401", dial
		addrs[s.advertise] = s.addr
	}
	form(t, seeds...)
	run := func() []*raftNode {
		var nodes []*raftNode
		for _, s := range seeds {
			n := startRaft(t, s)
			nodes = append(nodes, n)
		}
		return nodes
	}
	nodes := run()
	waitLeader(t, nodes...).apply(t, 1, 5)
	for _, n := range nodes {
		n.kept.wait(t, "e5")
	}
	for _, n := range nodes {
		n.halt()
	}
	for _, s := range seeds {
		s.addr = testkit.FreeAddr(t)
		mu.Lock()
		addrs[s.id+".test:8401"] = s.addr
		mu.Unlock()
		s.start()
	}
	nodes = run()
	waitLeader(t, nodes...).apply(t, 6, 9)
	for _, n := range nodes {
		n.kept.wait(t, "e9")
	}
}

// TestReplacedDiskDoesNotVote: n1 and n2 committed an entry, n2's disk is
// replaced, n1 dies. n3, which lacks the entry, must not become leader with the
// vote of the new n2.
func TestReplacedDiskDoesNotVote(t *testing.T) {
	t.Parallel()
	nodes := formRaft(t, newSeeds(t, "n1", "n2", "n3")...)
	leader := waitLeader(t, nodes...)
	rest := others(nodes, leader)
	replaced, behind := rest[0], rest[1]
	behind.halt()
	leader.apply(t, 1, 3)
	cluster := leader.st.Identity()
	replaced.halt()
	leader.halt()
	replaced.wipe()
	replaced.start()
	// That holds even if it has somehow got the cluster's ID, and runs Raft.
	id := replaced.st.Identity()
	id.ClusterID, id.Initial = cluster.ClusterID, cluster.Initial
	if err := replaced.st.Initialize(id); err != nil {
		t.Fatal(err)
	}
	startRaft(t, replaced.seed)
	behind.start()
	again := startRaft(t, behind.seed)
	// It requests votes, and the refusal names the node that is there instead.
	again.raftLog.Wait(t, "this is "+string(id.ServerID()))
	again.raftLog.Wait(t, "entering candidate state")
	if again.raft.State() == raft.Leader || again.raft.LastIndex() > 3 {
		t.Fatal("elected without the committed entries")
	}
}

// A follower dies after storing a received snapshot but before emptying its log. It still catches up.
func TestDeadBetweenSnapshotAndLog(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, kind storage.Kind) {
		seeds := newSeeds(t, "n1", "n2", "n3")
		for _, s := range seeds {
			s.kind = kind
		}
		nodes := formRaft(t, seeds...)
		leader := waitLeader(t, nodes...)
		leader.apply(t, 1, 5)
		follower := others(nodes, leader)[0]
		follower.kept.wait(t, "e5")
		follower.halt()
		leader.apply(t, 6, 40)
		if err := leader.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		from := filepath.Join(leader.dir, "snapshots")
		if err := os.CopyFS(filepath.Join(follower.dir, "snapshots"), os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
		follower.start()
		back := startRaft(t, follower.seed)
		leader.apply(t, 41, 45)
		back.kept.wait(t, "e45")
		if n := len(back.kept.Entries); n != 45 {
			t.Fatalf("%d entries, want 45", n)
		}
		// And from a snapshot that is sent over the network.
		back.halt()
		leader.apply(t, 46, 80)
		if err := leader.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		follower.start()
		back = startRaft(t, follower.seed)
		leader.apply(t, 81, 82)
		back.kept.wait(t, "e82")
		if back.kept.restored < 2 {
			t.Errorf("restored %d times, want the snapshot on disk and the one sent", back.kept.restored)
		}
		back.halt()
		follower.start()
		last := startRaft(t, follower.seed)
		leader.apply(t, 83, 83)
		last.kept.wait(t, "e83")
	})
}

// A follower receives a snapshot that its log already covers, as from a misled or slow leader. The entries after it
// were acknowledged, and must stay.
func TestCoveredSnapshotIsNotInstalled(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, kind storage.Kind) {
		f, leader := newFollower(t, kind)
		leader.entries(1, 2, 20, 5, 15)
		f.kept.wait(t, "e15")
		for _, index := range []uint64{10, 15, 18, 20} {
			resp, err := leader.snapshot(index, 5, 5)
			if err != nil || !resp.Success || resp.Term != 5 {
				t.Fatalf("snapshot at %d: %+v, %v; the leader would send it for ever", index, resp, err)
			}
		}
		wantLog(t, f.st.Log, 1, 20)
		leader.entries(5, 21, 22, 5, 22)
		f.kept.wait(t, "e22")
		if f.kept.restored != 0 {
			t.Fatal("the state machine was set back")
		}
		// Its own snapshot covers older ones once the log is truncated.
		if err := f.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		if resp, err := leader.snapshot(12, 5, 5); err != nil || !resp.Success {
			t.Fatalf("%+v, %v", resp, err)
		}
		if f.kept.restored != 0 || f.kept.last() != "e22" {
			t.Fatal("the state machine was set back")
		}
		// A snapshot from an older term is still refused, and one that reaches further is installed.
		if resp, err := leader.snapshot(40, 4, 4); err != nil || resp.Success {
			t.Fatalf("of an older term: %+v, %v", resp, err)
		}
		if resp, err := leader.snapshot(40, 6, 6); err != nil || !resp.Success {
			t.Fatalf("that reaches further: %+v, %v", resp, err)
		}
		f.kept.wait(t, "snapshot")
		leader.entries(6, 41, 42, 6, 42)
		f.kept.wait(t, "e42")
		wantLog(t, f.st.Log, 41, 42)
		f.halt()
		f.start()
		again := startRaft(t, f.seed)
		leader.entries(6, 43, 43, 6, 43)
		again.kept.wait(t, "e43")
	})
}

// The leader misses the responses to the entries after a snapshot. Raft alone would reject the retry forever.
func TestAppendBehindASnapshotIsSentAgain(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, kind storage.Kind) {
		f, leader := newFollower(t, kind)
		leader.entries(1, 2, 5, 5, 5)
		if resp, err := leader.snapshot(40, 6, 6); err != nil || !resp.Success {
			t.Fatalf("%+v, %v", resp, err)
		}
		leader.entries(6, 41, 44, 6, 42)
		leader.entries(6, 41, 42, 6, 42)
		leader.entries(6, 41, 45, 6, 43)
		leader.entries(6, 45, 44, 6, 44) // none, only that 44 is committed
		f.kept.wait(t, "e44")
		f.halt()
		f.start()
		f = startRaft(t, f.seed)
		leader.entries(6, 41, 46, 6, 46)
		f.kept.wait(t, "e46")
		// Another leader replaces what was not committed, from there on.
		leader.entries(6, 47, 49, 6, 46)
		f.halt()
		f.start()
		f = startRaft(t, f.seed)
		leader.entries(6, 41, 46, 6, 46)
		leader.entries(6, 47, 47, 8, 47)
		f.kept.wait(t, "e47")
		wantLog(t, f.st.Log, 41, 47)
	})
}

// A follower receives a snapshot that conflicts with its longer log. It must restart, and then continues.
func TestDivergedLogIsReplaced(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, kind storage.Kind) {
		f, leader := newFollower(t, kind)
		failed := make(chan error, 1)
		f.st.OnFailure(func(err error) { failed <- err })
		leader.entries(1, 2, 20, 5, 1)
		answered := make(chan bool, 1)
		go func() {
			resp, err := leader.snapshot(10, 7, 7)
			answered <- err == nil && resp.Success
		}()
		defer func() {
			if <-answered {
				t.Error("the leader may count on a node that still votes by its old log")
			}
		}()
		select {
		case err := <-failed:
			nodetest.WantError(t, err, "start the node again")
		case <-time.After(nodetest.Timeout):
			t.Fatal("it goes on with a wrong idea of its log")
		}
		f.halt()
		f.start()
		again := startRaft(t, f.seed)
		leader.entries(7, 11, 12, 7, 12)
		again.kept.wait(t, "e12")
		wantLog(t, again.st.Log, 11, 12)
	})
}

// The first vote request after another node's restart reaches it, although the pooled connections are dead.
func TestVoteRequestAfterAPeerRestarts(t *testing.T) {
	t.Parallel()
	f, leader := newFollower(t, storage.WAL)
	id, addr := f.st.Identity().ServerID(), raft.ServerAddress(f.addr)
	ask := func() error {
		var resp raft.RequestPreVoteResponse
		return leader.transport.RequestPreVote(id, addr, &raft.RequestPreVoteRequest{RPCHeader: leader.header, Term: 9}, &resp)
	}
	var asking sync.WaitGroup
	for range 2 * poolSize {
		asking.Go(func() {
			if err := ask(); err != nil {
				t.Error(err)
			}
		})
	}
	asking.Wait()
	f.halt()
	f.start()
	startRaft(t, f.seed)
	if err := ask(); err != nil {
		t.Error(err)
	}
}

// Two processes run as n2, one on a copy of the other's data, and advertise the same address. Only the one that is
// reachable there can be elected, and no voter votes for both in one term.
func TestNoVoteForACopy(t *testing.T) {
	t.Parallel()
	f, n2 := newFollower(t, storage.WAL)
	id, addr := f.st.Identity().ServerID(), raft.ServerAddress(f.addr)
	other, err := peer.Listen(peer.Config{
		Listener: nodetest.Listen(t), Advertise: n2.transport.network.Addr(), Identity: n2.transport.store.Identity,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	copied := New(other, n2.transport.store, noRaft, time.Second, hclog.NewNullLogger())
	preVote := func(from *Transport) error {
		var resp raft.RequestPreVoteResponse
		err := from.RequestPreVote(id, addr, &raft.RequestPreVoteRequest{RPCHeader: n2.header, Term: 9, LastLogIndex: 1, LastLogTerm: 1}, &resp)
		if err == nil && !resp.Granted {
			t.Error("no pre-vote")
		}
		return err
	}
	vote := func(from *Transport) bool {
		var resp raft.RequestVoteResponse
		if err := from.RequestVote(id, addr, &raft.RequestVoteRequest{RPCHeader: n2.header, Term: 9, LastLogIndex: 1, LastLogTerm: 1}, &resp); err != nil {
			t.Error(err)
		}
		return resp.Granted
	}
	if err := preVote(n2.transport); err != nil {
		t.Error(err)
	}
	nodetest.WantError(t, preVote(copied), "this node runs elsewhere, too: its data directory is a copy") // protocol
	if !vote(n2.transport) || vote(copied) || !vote(n2.transport) {
		t.Error("the vote of a term is not that of one process")
	}
	n2.transport.network.Close()
	nodetest.WantError(t, preVote(copied), "unreachable")
}

// A node that was down for long gets entries as soon as it responds again. Raft sees only a few of the failures, so its
// backoff stays short.
func TestEntriesForANodeThatIsBack(t *testing.T) {
	t.Parallel()
	nodes := formRaft(t, newSeeds(t, "n1", "n2", "n3")...)
	leader := waitLeader(t, nodes...)
	leader.apply(t, 1, 3)
	away := others(nodes, leader)[0]
	away.halt()
	leader.apply(t, 4, 6)
	testkit.Until(t, "many heartbeats to fail", func() bool { return strings.Count(leader.raftLog.String(), "failed to heartbeat") > 8 })
	if n := strings.Count(leader.raftLog.String(), "failed to appendEntries"); n > 2 {
		t.Errorf("Raft has tried %d times to send entries", n)
	}
	away.start()
	startRaft(t, away.seed).kept.wait(t, "e6")
}

// A follower votes against a leader that has been silent for the timeout, even before Raft's own timer fires. It does
// not vote against one that it hears.
func TestCandidateAgainstASilentLeader(t *testing.T) {
	t.Parallel()
	nodes := formRaft(t, newSeeds(t, "n1", "n2", "n3")...)
	leader := waitLeader(t, nodes...)
	running := func() *raft.Raft { return others(nodes, leader)[0].raft }
	for _, timeout := range []time.Duration{0, time.Hour} {
		tr := &Transport{NetworkTransport: &raft.NetworkTransport{}, raft: running, timeout: timeout}
		vote := &raft.RequestVoteRequest{ID: []byte("x"), Addr: []byte("other"), Term: 9}
		ask := &raft.RequestPreVoteRequest{RPCHeader: vote.RPCHeader, Term: 9}
		tr.relaxVoteChecks(vote)
		tr.relaxVoteChecks(ask)
		silent := timeout == 0
		if vote.LeadershipTransfer != silent || string(vote.Addr) != "other" || (string(ask.Addr) == leader.addr) != silent {
			t.Errorf("timeout %v: %+v, %+v", timeout, vote, ask)
		}
	}
}

// A snapshot that arrives while the node takes its own is sent again later. If they overlapped, Raft would go back to
// the older one.
func TestSnapshotsAreMadeOneAtATime(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, kind storage.Kind) {
		f, leader := newFollower(t, kind)
		leader.entries(1, 2, 4, 5, 1)
		f.st.Snapshots.Exclusive.Lock()
		if resp, err := leader.snapshot(100, 5, 5); err == nil {
			t.Errorf("installed beside another: %+v", resp)
		}
		f.st.Snapshots.Exclusive.Unlock()
		testkit.Until(t, "the snapshot to be installed", func() bool {
			resp, err := leader.snapshot(100, 5, 5)
			return err == nil && resp.Success
		})
		testkit.Until(t, "the next snapshot to be possible", f.st.Snapshots.Exclusive.TryLock) // soon after the response
	})
}

// Raft logs several times a second that a member is down. Once a minute is enough.
func TestRepeatedRaftMessagesAreSuppressed(t *testing.T) {
	t.Parallel()
	var text strings.Builder
	logger := Logger(t.Context(), hclog.New(&hclog.LoggerOptions{Output: &text, Level: hclog.Info}))
	for i := range 5 {
		logger.Error("failed to heartbeat to", "peer", "n2:1", "error", i)
		logger.Error("failed to heartbeat to", "peer", "n3:1", "error", i)
		logger.Warn("failed to contact", "server-id", "n2", "time", i)
		logger.Error("failed to decode incoming command", "error", i)
	}
	if n := strings.Count(text.String(), "\n"); n != 4 {
		t.Errorf("%d lines:\n%s", n, &text)
	}
}
