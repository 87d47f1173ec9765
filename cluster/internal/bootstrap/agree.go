package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/quorum"
)

// agree returns the members of the cluster that the nodes in --initial-cluster form. It waits until each of them has
// reported its instance ID (the ID of its data directory), and is either empty or already in that cluster. If cfg.Join
// is set, agree returns a clusterExists error at the first sign of any other cluster.
func agree(ctx context.Context, cfg Config, own member.Identity) (member.List, error) {
	if err := CheckList(cfg.InitialCluster, own.NodeID); err != nil {
		return nil, err
	}
	var lastLine time.Time
	began := time.Now()
	ready := began // the last time at which a listed node was missing
	retry := time.NewTicker(pollInterval)
	defer retry.Stop()
	for {
		if cfg.AutoFloor {
			if err := peer.CheckClock(cfg.Now()); err != nil {
				return nil, err
			}
		}
		var found string
		var doubt error // not nil if a cluster may be running at --join
		if cfg.Join != nil && cfg.Find != nil {
			found, doubt = cfg.Find(ctx)
		}
		responses := poll(ctx, cfg, own)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		formed := decided(cfg, own, responses)
		if formed != nil && found != "" && found != formed.ClusterID() {
			formed = nil
		}
		// Return the members if another listed node has already formed the cluster with this node. The exception is a
		// failed query of the address in --join (doubt): a different cluster may be running there, so wait until a
		// quorum has formed the new cluster. After that, the new cluster can serve without this node, so waiting would
		// prevent no split brain. The query may then even be failing because of the new cluster.
		if formed != nil && (doubt == nil || hasQuorum(formed, responses)) {
			return formed, nil
		}
		call := cfg.Network.TakeForeignCall()
		if id := existing(found, call, responses); id != "" && cfg.Join != nil && (formed == nil || call != nil) {
			return nil, clusterExists(id)
		}
		members, waiting, err := judge(cfg, own, responses)
		// Another cluster has dialed this node, expecting a member with a different data directory. Report that before
		// any error from the polls, because it names the cause: this node's disk was replaced.
		if call != nil {
			// Store the reason why this node must not form a cluster. A later start could not find it out again,
			// because the other cluster stops dialing this node once it has removed it.
			own.Refused = replacedDisk(own, call.ClusterID).Error()
			return nil, errors.Join(storedRefusal(own, cfg.Store.Dir()), cfg.Store.SaveIdentity(own))
		}
		if err != nil && time.Since(began) >= cfg.Quiet {
			return nil, err
		}
		if err != nil {
			waiting = []string{err.Error()}
		}
		if doubt != nil {
			waiting = append(waiting, "--join to show whether a cluster exists: "+doubt.Error())
		}
		onlyJoins := cfg.OnlyJoins != nil && cfg.OnlyJoins()
		if len(waiting) > 0 || onlyJoins {
			ready = time.Now()
		} else if time.Since(ready) >= cfg.Quiet {
			return members, nil
		} else {
			waiting = append(waiting, "any existing cluster to contact this node")
		}
		if time.Since(lastLine) >= logInterval {
			lastLine = time.Now()
			if onlyJoins {
				cfg.Logger.Warn(ErrFormed.Error(), "data", cfg.Store.Dir(), "others", strings.Join(waiting, "; "),
					"hint", hint.Of(ErrFormed))
			} else {
				cfg.Logger.Info("waiting to form a cluster", "for", strings.Join(waiting, "; "))
			}
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-retry.C:
		}
	}
}

// clusterExists is an error whose value is the ID of a cluster that the node must join instead of forming a new one.
type clusterExists string

func (id clusterExists) Error() string {
	return fmt.Sprintf("--initial-cluster: cluster %s already exists", string(id))
}

// existing returns the ID of a cluster that already exists, or "". That is a cluster that has dialed this node, was
// found at --join, or contains a node in --initial-cluster.
func existing(found string, call *peer.Hello, responses []response) string {
	if call != nil {
		return call.ClusterID
	}
	for _, r := range responses {
		if found == "" && r.err == nil && member.NodeID(r.status.ServerID) == r.node.ID {
			found = r.status.ClusterID
		}
	}
	return found
}

// CheckList returns why a node without data could not form a cluster with this --initial-cluster.
func CheckList(list member.List, self string) error {
	if len(list) == 0 {
		return hint.With(errors.New("--initial-cluster: required because the data directory is empty"),
			"to add this node to a running cluster, use --join")
	}
	for i, m := range list {
		if slices.Contains(list[:i].Addrs(), m.ClusterAddr) {
			return fmt.Errorf("--initial-cluster: address %s is listed twice", m.ClusterAddr)
		}
	}
	if _, ok := list.Find(self); !ok {
		return fmt.Errorf("--initial-cluster: the list does not include this node, --node-id %s", self)
	}
	return nil
}

// response is the result of querying one listed node.
type response struct {
	node   member.Member
	status peer.Status
	skew   time.Duration
	err    error
}

// poll queries the other listed nodes concurrently.
func poll(ctx context.Context, cfg Config, own member.Identity) []response {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	others := cfg.InitialCluster.Without(own.NodeID)
	responses := make([]response, len(others))
	var wg sync.WaitGroup
	for i, m := range others {
		wg.Go(func() {
			before := cfg.Now()
			status, err := cfg.Network.Status(ctx, m.ClusterAddr)
			responses[i] = response{m, status, status.ClockSkew(before, cfg.Now()), err}
			if err == nil && cfg.Observe != nil {
				cfg.Observe(m, status)
			}
		})
	}
	wg.Wait()
	return responses
}

// decided returns a cluster's first members if a node in --initial-cluster has already formed that cluster, with this
// node's current data directory as a member. Otherwise it returns nil. One such response is enough, because the other
// nodes may be down by now, or at new addresses.
func decided(cfg Config, own member.Identity, responses []response) member.List {
	for _, r := range responses {
		s := r.status
		if r.err == nil && s.HasState && s.Initial.ClusterID() == s.ClusterID && sameFloor(cfg, s) &&
			s.Initial.Has(own.ServerID()) && s.Initial.Has(s.ServerID) && member.NodeID(s.ServerID) == r.node.ID {
			return s.Initial.Sorted()
		}
	}
	return nil
}

// hasQuorum reports whether a majority of members have formed their cluster.
func hasQuorum(members member.List, responses []response) bool {
	formed := 0
	for _, r := range responses {
		if r.err == nil && r.status.HasState && r.status.ClusterID == members.ClusterID() {
			formed++
		}
	}
	return formed >= quorum.Of(len(members))
}

func sameFloor(cfg Config, s peer.Status) bool {
	return s.TokenFloor == "" || s.TokenFloor == cfg.TokenFloor
}

// judge evaluates one round of responses from the listed nodes. It returns the members of the new cluster, the reasons
// to keep waiting, or an error that waiting cannot fix.
func judge(cfg Config, own member.Identity, responses []response) (members member.List, waiting []string, err error) {
	wait := func(r response, format string, args ...any) {
		waiting = append(waiting, fmt.Sprintf("%s (%s): ", r.node.ID, r.node.ClusterAddr)+fmt.Sprintf(format, args...))
	}
	self, _ := cfg.InitialCluster.Find(own.NodeID)
	self.Instance = own.Instance
	members = member.List{self}
	for _, r := range responses {
		if r.err != nil {
			wait(r, "%v", r.err)
			continue
		}
		name, instance := member.Split(r.status.ServerID)
		if name != r.node.ID {
			wait(r, "node %s responds there", name)
			continue
		}
		for _, m := range members {
			if m.Instance == instance {
				err := fmt.Errorf("--data-dir: nodes %s and %s have the same instance ID", m.ID, name)
				return nil, nil, hint.With(err, "one data directory is a copy of the other; empty the copy")
			}
		}
		r.node.Instance = instance
		members = append(members, r.node)
		if r.status.HasState {
			// The responding node already belongs to a cluster. If that cluster was formed without this node's data
			// directory, fail without waiting for the nodes that have not responded.
			if err := checkState(own, r); err != nil {
				return nil, nil, err
			}
		} else if len(r.status.Initial) == 0 {
			wait(r, "it is waiting to join an existing cluster")
		} else if !r.status.Initial.SameNodes(cfg.InitialCluster) {
			wait(r, "its --initial-cluster differs")
		}
		if !sameFloor(cfg, r.status) {
			wait(r, "its --token-floor is %s, and this node's is %s", r.status.TokenFloor, cfg.TokenFloor)
		}
		if cfg.AutoFloor && r.skew > peer.MaxClockSkew {
			wait(r, "its clock is %s off, and --token-floor auto allows %s",
				r.skew.Round(time.Second), peer.MaxClockSkew)
		}
	}
	if len(members) < len(cfg.InitialCluster) {
		return nil, waiting, nil
	}
	members = members.Sorted()
	made := members.ClusterID()
	for _, r := range responses {
		if r.status.HasState && r.status.ClusterID != made {
			return nil, nil, foreignCluster(own, r)
		}
	}
	return members, waiting, nil
}

// checkState returns an error if the node that sent r belongs to a cluster that was formed without this node, or with
// another data directory under this node's ID.
func checkState(own member.Identity, r response) error {
	switch m, ok := r.status.Initial.Find(own.NodeID); {
	case !ok:
		return foreignCluster(own, r)
	case m.Instance != own.Instance:
		return replacedDisk(own, r.status.ClusterID)
	}
	return nil
}

const rejoinHint = "remove %s from the cluster if it is still listed there, then start it with --join" +
	member.WithoutQuorum

func replacedDisk(own member.Identity, clusterID string) error {
	err := fmt.Errorf("--initial-cluster: cluster %s knows %s with another data directory", clusterID, own.NodeID)
	return hint.With(err, rejoinHint, own.NodeID)
}

func storedRefusal(own member.Identity, dir string) error {
	return hint.With(errors.New(own.Refused),
		rejoinHint+"; to form a new cluster instead, stop the old one and empty %s", own.NodeID, dir)
}

func foreignCluster(own member.Identity, r response) error {
	err := fmt.Errorf("--initial-cluster: node %s already belongs to cluster %s", r.node.ID, r.status.ClusterID)
	return hint.With(err, "correct the list, or "+rejoinHint, own.NodeID)
}
