package cluster

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// joinTimeout is how long a joining node has to respond to the leader's query.
const joinTimeout = 2 * time.Second

// memberLayer is the part of a node that adds and removes members, and transfers leadership.
type memberLayer struct {
	routeLayer
	membership membership
	rejoin     rejoin
	preference preference
}

// memberRequest is an administrative request to the leader. Exactly one field is set.
type memberRequest struct {
	Add    *Joiner `json:"add,omitzero"`
	Remove string  `json:"remove,omitzero"` // node ID
	Lead   *string `json:"lead,omitzero"`   // the ID of the node to make leader, or empty for any other node
}

// membership holds the committed configuration and, on the leader, changes it. Each change names the
// configuration index that it was checked against, so Raft rejects it after a concurrent one.
type membership struct {
	node       *memberLayer
	config     task.Value[member.Configuration]
	includedAt atomic.Uint64 // the log index of the latest committed configuration that has this node, or 0
	removed    atomic.Bool
}

// committed returns the last committed configuration that this node knows.
func (ms *membership) committed() member.Configuration { return ms.config.Load() }

func (ms *membership) commit(c raft.Configuration, index uint64) {
	members := member.FromRaft(c)
	ms.noteRemovals(members)
	ms.config.Store(member.Configuration{Members: members, Index: index})
	if members.Has(ms.node.serverID) {
		ms.includedAt.Store(max(index, ms.includedAt.Load()))
	}
	ms.node.network.DropNonMembers(members)
}

// noteRemovals records the earliest time at which each member that next lacks can have been removed. That is the last
// time at which this node's state was known to be current, because the member was still in the configuration then.
func (ms *membership) noteRemovals(next member.List) {
	n := ms.node
	age := n.freshness.age()
	for _, m := range ms.committed().Members {
		if age != unknownAge && !next.Has(m.ServerID()) {
			ms.noteRemoval(m.ServerID(), time.Now().Add(-age))
		}
	}
}

func (ms *membership) noteRemoval(id raft.ServerID, notBefore time.Time) {
	n := ms.node
	_ = n.store.SaveNote(storage.NoteRemovals, n.network.NoteRemoval(id, notBefore)) // a failed write stops the node
}

// exitRemoved stops a node that is no longer a member.
func (ms *membership) exitRemoved(reason string) {
	ms.removed.Store(true)
	remedy := "empty " + ms.node.cfg.DataDir + " and start it with --join"
	if ms.node.cfg.rejoins() {
		remedy = "restart it; if this error repeats, empty " + ms.node.cfg.DataDir + " first"
	}
	ms.node.fail(hint.With(errors.New(reason), "to add it again, %s", remedy))
}

// exitReplaced stops a node whose cluster has been replaced by a recovered cluster. The error tells the operator to
// keep the node's data, which may be the newest copy.
func (ms *membership) exitReplaced(reason string) {
	ms.removed.Store(true)
	ms.node.fail(hint.With(errors.New(reason), "keep this node's data; if that cluster is a rehearsal or a mistake, stop it and "+
		"restart this node; otherwise see Recover from a lost quorum in docs/incidents.md"))
}

// serve executes a memberRequest on the leader, in the background.
func (ms *membership) serve(c *call) {
	data := slices.Clone(c.data)
	started := ms.node.spawn(func() {
		if !c.take() {
			return
		}
		err := ms.execute(data)
		if refused, ok := errors.AsType[*lease.Error](err); ok {
			c.result, err = fsm.Result{Err: refused}, nil
		}
		c.finish(outcomeOf(err))
	})
	if !started {
		c.finish(outcomeNotApplied)
	}
}

func (ms *membership) execute(data []byte) error {
	n := ms.node
	var m memberRequest
	if err := json.Unmarshal(data, &m); err != nil {
		return &lease.Error{Code: lease.CodeInternal, Detail: err.Error(), Applied: lease.AppliedNo}
	}
	ctx, cancel := context.WithTimeout(n.ctx, responseTimeout)
	defer cancel()
	if m.Remove == n.cfg.NodeID && !task.Sleep(ctx, selfRemovalDelay) {
		return ctx.Err()
	}
	if !n.changing.Acquire(ctx) {
		return ctx.Err()
	}
	defer n.changing.Unlock()
	// If this cluster has stopped serving because of a split brain, refuse to change the members. The clusters detect
	// each other only through a node that both list as a member, so removing that node would let both serve. The error
	// makes the client try its next endpoint.
	if other := n.splitBrain.refusal(); other != nil && m.Lead == nil {
		return other
	}
	switch {
	case m.Add != nil:
		return ms.add(ctx, *m.Add)
	case m.Lead != nil:
		if *m.Lead == "" {
			if err := n.awaitSuccessor(ctx); err != nil {
				return err
			}
		}
		return n.moveLeader(ctx, *m.Lead, operator)
	default:
		return ms.remove(ctx, m.Remove, nil)
	}
}

// add adds a nonvoter, or changes the address of a member.
func (ms *membership) add(ctx context.Context, j Joiner) error {
	n := ms.node
	members, index := n.members(), ms.committed().Index
	if err := checkUnique(j, members); err != nil {
		return err
	}
	old, known := members.Find(j.ID)
	if known && old.ClusterAddr == j.ClusterAddr {
		return nil
	}
	if err := ms.checkJoiner(ctx, j, known); err != nil {
		return err
	}
	done := "added a node"
	if known {
		if err := ms.checkMoved(ctx, j, old.ClusterAddr); err != nil {
			return err
		}
		done = "changed a node's address"
	}
	// This function calls Raft's AddNonvoter both to add a node and to change a member's address. That is safe for a
	// voter, because AddNonvoter does not demote an existing voter.
	r := n.raft.Load()
	if at := slices.Index(members.Addrs(), j.ClusterAddr); at >= 0 {
		// Another member is still configured at the address that j needs, so that member must have moved too. Raft
		// rejects duplicate addresses. So first add a leading zero to the other member's port, which changes only the
		// spelling, until that member announces its new address.
		alias, owner := j.ClusterAddr, members[at].ServerID()
		for slices.Contains(members.Addrs(), alias) {
			host, port, _ := net.SplitHostPort(alias)
			alias = net.JoinHostPort(host, "0"+port)
		}
		change := r.AddNonvoter(owner, raft.ServerAddress(alias), index, 0)
		if err := n.await(ctx, change); err != nil {
			return err
		}
		n.network.Addresses.Forget(owner, j.ClusterAddr)
		index = change.Index()
	}
	if err := n.await(ctx, r.AddNonvoter(j.serverID(), raft.ServerAddress(j.ClusterAddr), index, 0)); err != nil {
		return err
	}
	n.logger.Info(done, "node", j.ID, "instance", j.Instance, "address", j.ClusterAddr)
	n.leader.wake.Notify()
	return nil
}

// checkUnique refuses a node that has another member's ID, instance ID or, if it is new, address.
func checkUnique(j Joiner, members member.List) error {
	for _, m := range members {
		switch {
		case m.ID == j.ID && m.Instance != j.Instance:
			return refuse("node "+j.ID+" is already a member with another data directory",
				"run highwater node remove "+j.ID+" so that the new node can --join, or choose another --node-id"+
					member.WithoutQuorum)
		case m.ID != j.ID && m.Instance == j.Instance:
			return refuse(fmt.Sprintf("node %s has the same instance ID as %s", m.ID, j.ID),
				"the new node runs on a copy: empty the data directory and start it with --join")
		case m.ID != j.ID && m.ClusterAddr == j.ClusterAddr && !members.Has(j.serverID()):
			return refuse(fmt.Sprintf("node %s has the address %s", m.ID, j.ClusterAddr),
				"give the new node an address of its own, or remove "+m.ID)
		}
	}
	return nil
}

// checkJoiner refuses a joining node whose release is too old for the cluster, or that is not at the address it gave. A
// new node that does not respond is accepted, because it stays a nonvoter until it responds.
func (ms *membership) checkJoiner(ctx context.Context, j Joiner, known bool) error {
	const fixAddr = "start the node with the correct --cluster-advertise"
	n := ms.node
	s, err := n.statusAt(ctx, j.ClusterAddr, joinTimeout)
	own, level := n.store.Identity().ClusterID, n.machine.Info().Level
	switch {
	case err != nil && known:
		return refuse(fmt.Sprintf("node %s does not respond at %s: %v", j.ID, j.ClusterAddr, err), fixAddr)
	case err != nil:
		n.logger.Warn("adding a node that does not respond yet", "node", j.ID, "address", j.ClusterAddr, "error", err)
	case s.ServerID != j.serverID():
		return refuse(fmt.Sprintf("the node at %s is %s, not %s", j.ClusterAddr, s.ServerID, j.serverID()), fixAddr)
	case s.ClusterAddr != "" && s.ClusterAddr != j.ClusterAddr:
		return refuse(fmt.Sprintf("node %s advertises %s, not %s", j.ID, s.ClusterAddr, j.ClusterAddr), fixAddr)
	case s.ClusterID != "" && s.ClusterID != own:
		return refuse(fmt.Sprintf("node %s belongs to cluster %s, not %s", j.ID, s.ClusterID, own),
			"empty its data directory and start it with --join")
	case s.FeatureLevel < level:
		return refuse(fmt.Sprintf("the cluster is at feature level %d, but %s (%s) supports only level %d",
			level, j.ID, s.Version, s.FeatureLevel), "start the version that the other nodes run")
	}
	return nil
}

// checkMoved refuses a member's new address while a process at the old address still claims to be that member. One of
// the two processes then runs on a copy of the data directory.
func (ms *membership) checkMoved(ctx context.Context, j Joiner, old string) error {
	status, err := ms.node.statusAt(ctx, old, joinTimeout)
	if err == nil && status.ServerID == j.serverID() && status.ClusterAddr == old {
		ms.node.network.Ban(status.ServerID, j.ClusterAddr)
		return refuse(fmt.Sprintf("node %s is running twice, at %s and at %s", j.ID, old, j.ClusterAddr),
			"stop the copy at "+j.ClusterAddr+" and empty its data directory")
	}
	return nil
}

// promoteRounds is how many consecutive polls a nonvoter must be healthy for. A flapping voter would only
// enlarge the quorum.
const promoteRounds = 3

// reconcile promotes nonvoters, follows address changes, removes dead nodes and raises the feature level while p runs.
func (ms *membership) reconcile(p *proposer) {
	rounds, silent := map[raft.ServerID]int{}, silence{}
	for p.pause(peer.PollInterval) {
		if !ms.node.changing.TryLock() {
			continue
		}
		ms.promote(rounds)
		ms.followMoves()
		ms.removeDead(p.ctx, silent)
		p.raiseLevel()
		p.updateBudget()
		ms.node.changing.Unlock()
	}
}

// promote makes at most one nonvoter a voter. rounds counts each node's consecutive healthy polls.
func (ms *membership) promote(rounds map[raft.ServerID]int) {
	n := ms.node
	members, index := n.members(), ms.committed().Index
	for _, m := range members {
		id := m.ServerID()
		status, ok := n.peers.Recent(m)
		// Only a nonvoter that responds as healthy can be promoted. Being healthy includes having caught up with the
		// log.
		if m.Voter || !ok || !status.Healthy {
			delete(rounds, id)
			continue
		}
		rounds[id]++
		if rounds[id] < promoteRounds {
			continue
		}
		// Query the node once more before promoting it, because it may have died since its last response.
		if n.unfit(n.ctx, m) != "" {
			delete(rounds, id)
			continue
		}
		if effect := n.effectOnPause(members.Voters(), m); effect != "" {
			if rounds[id] == promoteRounds {
				n.logger.Warn("not promoting a node, because "+effect, "node", m.ID, "hint", seePaused)
			}
			continue
		}
		if err := n.await(n.ctx, n.raft.Load().AddVoter(id, raft.ServerAddress(m.ClusterAddr), index, 0)); err != nil {
			n.logger.Warn("cannot promote a node to voter", "node", m.ID, "error", err)
		} else {
			n.logger.Info("promoted a node to voter", "node", m.ID)
		}
		n.leader.wake.Notify()
		return // promote only one node per call, because the change has made members and index outdated
	}
}

// followMoves updates the configured address of at most one member that has announced a new one.
func (ms *membership) followMoves() {
	n := ms.node
	for _, m := range n.members() {
		id := m.ServerID()
		addr := n.network.Addresses.Announced(id)
		if id == n.serverID {
			addr = n.network.Addr()
		}
		if addr == "" || addr == m.ClusterAddr {
			continue
		}
		if err := ms.add(n.ctx, Joiner{ID: m.ID, Instance: m.Instance, ClusterAddr: addr}); err != nil {
			// The member's address could not be changed. Forget the announced address only if the member still responds
			// at its configured one. Otherwise keep it for a retry, because the member may not announce it again.
			if ms.isAtConfiguredAddr(m) {
				n.network.Addresses.Forget(id, addr)
			}
			n.logger.Warn("cannot change a node's address",
				"node", m.ID, "was", m.ClusterAddr, "is", addr, "error", err)
			continue
		}
		return // change only one address per call, because the list of members is now outdated
	}
}

func (ms *membership) isAtConfiguredAddr(m member.Member) bool {
	status, err := ms.node.statusAt(ms.node.ctx, m.ClusterAddr, peer.PollInterval)
	return err == nil && status.ServerID == m.ServerID() && status.ClusterAddr != ""
}

func (j Joiner) serverID() raft.ServerID { return member.ServerID(j.ID, j.Instance) }

func noMember(field, id string, members member.List) *lease.Error {
	var names []string
	for _, m := range members.Sorted() {
		names = append(names, m.ID)
	}
	detail := fmt.Sprintf("node %s is not a member; the members are %s", id, strings.Join(names, ", "))
	return &lease.Error{Code: lease.CodeNotFound, Field: field, Detail: detail}
}
