package survey

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"slices"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/tlserror"
	"github.com/highwater/highwater/lease"
)

// View is the result of asking one node for its own view of the cluster.
type View struct {
	Destination
	Cluster     *wire.Cluster // nil if Err is set
	Err         error
	Certificate *x509.Certificate // the certificate that the destination served; nil without a successful TLS handshake
}

// MarshalJSON writes a view as highwater status --json shows it.
func (v View) MarshalJSON() ([]byte, error) {
	var failure string
	if v.Err != nil {
		failure = v.Err.Error()
	}
	return json.Marshal(struct {
		Destination
		Error   string        `json:"error,omitempty"`
		Cluster *wire.Cluster `json:"cluster,omitempty"`
	}{v.Destination, failure, v.Cluster})
}

// Serves reports whether the endpoint's own node is healthy and knows a leader.
func (v View) Serves() bool {
	if v.Cluster == nil || v.Cluster.Leader == "" {
		return false
	}
	for _, n := range v.Cluster.Nodes {
		if n.ID == v.Cluster.Node {
			return n.Healthy
		}
	}
	return false
}

// IsMember is false for an endpoint that does not respond, and for an empty node that waits to join.
func (v View) IsMember() bool { return v.Cluster != nil && v.Cluster.ClusterID != "" }

// FailedOnCertificate reports whether either side rejected a certificate.
func (v View) FailedOnCertificate() bool {
	return tlserror.RejectedCertificate(v.Err) != nil
}

// IsRefusal reports whether a request failed because of its API key or settings, and so says nothing about the cluster.
func IsRefusal(err error) bool {
	known, ok := errors.AsType[*lease.Error](err)
	return ok && slices.Contains([]lease.Code{lease.CodeUnauthenticated, lease.CodeForbidden, lease.CodeBadRequest}, known.Code)
}

// ByCluster groups the endpoints by cluster ID. It omits nodes that have not joined yet.
func ByCluster(views []View) map[string][]string {
	clusters := make(map[string][]string)
	for _, v := range views {
		if v.Cluster != nil && v.Cluster.ClusterID != "" {
			clusters[v.Cluster.ClusterID] = append(clusters[v.Cluster.ClusterID], v.Destination.String())
		}
	}
	return clusters
}

// ServingFirst puts the views of healthy nodes that know a leader first. A caller that tries the nodes in order then
// does not wait for a lost machine or an empty node.
func ServingFirst(views []View) []View {
	serving := slices.DeleteFunc(slices.Clone(views), func(v View) bool { return !v.Serves() })
	return append(serving, slices.DeleteFunc(slices.Clone(views), View.Serves)...)
}

// How far a node's list of members can be trusted, in rising order.
const (
	RankEmpty      = iota // the node waits to join, or for its first snapshot
	RankInitial           // the node belongs to no cluster yet, and only reports its --initial-cluster
	RankLeaderless        // the node knows no leader, so it may be cut off and outdated
	RankJoining           // the node has not yet applied the log entry that made it a member
	RankBehind            // the node is a member, but unhealthy
	RankCurrent
)

// Rank returns how far a node's list of members can be trusted.
func Rank(v wire.Cluster) int {
	self := slices.IndexFunc(v.Nodes, func(n wire.Node) bool { return n.ID == v.Node })
	switch {
	case len(v.Nodes) == 0:
		return RankEmpty
	case v.ClusterID == "" && v.Leader == "":
		return RankInitial
	case v.Leader == "":
		return RankLeaderless
	case self < 0:
		return RankJoining
	case !v.Nodes[self].Healthy:
		return RankBehind
	}
	return RankCurrent
}
