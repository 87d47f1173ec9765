package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// adminPatience is how long an administrative request waits for a response before it is also sent to the next endpoint.
// Such requests can take seconds on a healthy node.
const adminPatience = 6 * time.Second

// Cluster returns the cluster as seen by the first node that responds. It works without a leader.
func (c *Client) Cluster(ctx context.Context) (wire.Cluster, error) {
	return send(ctx, c, get("/v1/cluster"), decode[wire.Cluster])
}

// Floor returns the token floor and the last token issued. The read is linearizable through any node.
func (c *Client) Floor(ctx context.Context) (lease.Floor, error) {
	floor, err := send(ctx, c, get("/v1/cluster/floor"), decode[wire.Floor])
	return floor.ToFloor(), err
}

// RaiseFloor makes future tokens exceed r.AtLeast, and returns once grants resume. A very large raise requires
// r.Force, because a floor cannot be lowered.
func (c *Client) RaiseFloor(ctx context.Context, r lease.FloorRequest) (lease.Floor, error) {
	if err := r.Check(); err != nil {
		return lease.Floor{}, err
	}
	return c.postFloor(ctx, "/v1/cluster/floor", wire.RaiseFloor{AtLeast: r.AtLeast, Force: r.Force})
}

func (c *Client) postFloor(ctx context.Context, path string, fields any) (lease.Floor, error) {
	body, err := encode("at_least", fields)
	if err != nil {
		return lease.Floor{}, err
	}
	req := request{method: http.MethodPost, path: path, body: body, patience: adminPatience}
	floor, err := send(ctx, c, req, decode[wire.Floor])
	return floor.ToFloor(), err
}

// AddNode adds a node to the cluster and returns the cluster's ID.
func (c *Client) AddNode(ctx context.Context, n wire.AddNode) (string, error) {
	body, err := encode("id", n)
	if err != nil {
		return "", err
	}
	req := request{method: http.MethodPost, path: "/v1/cluster/nodes", body: body, patience: adminPatience}
	added, err := send(ctx, c, req, decode[wire.Added])
	return added.ClusterID, err
}

// RemoveNode removes a node from the cluster.
func (c *Client) RemoveNode(ctx context.Context, id string) error {
	// Find a working node first, because the node to remove is often the first endpoint, and unresponsive.
	if err := c.findNode(ctx); err != nil {
		return err
	}
	req := request{method: http.MethodDelete, path: "/v1/cluster/nodes/" + url.PathEscape(id), once: true}
	_, err := send(ctx, c, req, decode[wire.Removed])
	return err
}

// MoveLeader transfers leadership to a node, or to any other node if to is empty, and returns the new leader.
func (c *Client) MoveLeader(ctx context.Context, to string) (string, error) {
	body, err := encode("node", wire.MoveLeader{Node: to})
	if err != nil {
		return "", err
	}
	req := request{
		method: http.MethodPost, path: "/v1/cluster/leader", body: body, once: to == "", patience: adminPatience,
	}
	leads, err := send(ctx, c, req, decode[wire.Leads])
	return leads.Leader, err
}

// ResumeNode lets a paused node issue tokens and sequence values again. A node is paused after a recovery, or if it was
// started with --paused. The call resumes only the first node that responds. To choose the node, use a client with a
// single endpoint.
func (c *Client) ResumeNode(ctx context.Context) (wire.Resumed, error) {
	return send(ctx, c, request{method: http.MethodDelete, path: "/v1/node/pause", once: true}, decode[wire.Resumed])
}

// ResumeNodeDespiteOverflow is ResumeNode, even if [lease.Pause] lists nodes as Overflowed. A paused node refuses
// applications' requests to start a sequence, and records the sequences' names. An overflowed node has refused more
// than it could record, so the list is incomplete. Call this only after you have set a start value for every sequence
// that your applications start themselves.
func (c *Client) ResumeNodeDespiteOverflow(ctx context.Context) (wire.Resumed, error) {
	r := request{method: http.MethodDelete, path: "/v1/node/pause?accept_overflow=true", once: true}
	return send(ctx, c, r, decode[wire.Resumed])
}

// Ready returns nil if the first endpoint knows a leader, is caught up and can write to its disk. It does not retry.
func (c *Client) Ready(ctx context.Context) error {
	r := get("/readyz")
	bounded, cancel := context.WithTimeout(ctx, c.attemptTimeout(r, 0))
	defer cancel()
	ignore := func([]byte) (struct{}, error) { return struct{}{}, nil }
	if _, failed := attempt(bounded, c, c.route(0), r, ignore); failed != nil {
		return withContext(ctx, failed.err)
	}
	return nil
}

// findNode makes the client prefer a node that can reach the leader. It precedes a request that cannot be repeated.
func (c *Client) findNode(ctx context.Context) error {
	_, err := c.Floor(ctx)
	return err
}
