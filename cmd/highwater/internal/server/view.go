package server

import (
	"fmt"
	"time"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/httpapi/wire"
)

// wireCluster converts a node's view of its cluster to the API's response.
func wireCluster(s cluster.Status) wire.Cluster {
	c := wire.Cluster{
		ClusterID:    s.ClusterID,
		Node:         s.Node,
		Leader:       s.Leader,
		Term:         s.Term,
		CommitIndex:  s.CommitIndex,
		LastToken:    s.LastToken,
		Floor:        s.Floor,
		FeatureLevel: s.FeatureLevel,
		AppliedIndex: s.AppliedIndex,
		Digest:       fmt.Sprintf("%016x", s.Digest),
		Nodes:        make([]wire.Node, len(s.Nodes)),

		GrantsPaused:        s.GrantsPaused,
		Full:                s.Full,
		FrozenSequenceCount: s.FrozenSequences,
	}
	for i, n := range s.Nodes {
		c.Nodes[i] = wire.Node{
			ID:          n.ID,
			HTTPAddr:    n.HTTPAddr,
			ClusterAddr: n.ClusterAddr,
			Role:        wire.Role(n.Role),
			Healthy:     n.Healthy,
			Reason:      n.Reason,
			Lag:         n.Lag,
			Version:     n.Version,
			Commit:      n.Commit,
			Cause:       n.Cause,
			Paused:      n.Paused,

			OwnReason:        n.OwnReason,
			ClusterWarning:   n.ClusterWarning,
			FilesDisappeared: n.FilesDisappeared,
			LeaderPriority:   n.LeaderPriority,
			HandoverWithheld: n.HandoverWithheld,
		}
		if !n.HandoverWithheldUntil.IsZero() {
			c.Nodes[i].HandoverWithheldUntil = n.HandoverWithheldUntil.UTC().Format(time.RFC3339)
		}
		if !n.CertificateExpiry.IsZero() {
			c.Nodes[i].CertificateExpiresAt = n.CertificateExpiry.UTC().Format(time.RFC3339)
		}
		if n.LastContact >= 0 {
			c.Nodes[i].LastContactMS = new(n.LastContact.Milliseconds())
		}
	}
	for _, link := range s.BrokenLinks {
		c.BrokenLinks = append(c.BrokenLinks, wire.Link(link))
	}
	c.FailureTolerance = new(c.Tolerance())
	return c
}
