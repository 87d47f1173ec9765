//go:build unix

package launcher

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// ErrNoLeader means that no running node claims to lead.
var ErrNoLeader = errors.New("there is no leader")

// View holds the fields of GET /v1/cluster that chaos uses.
type View struct {
	ClusterID    string `json:"cluster_id"`
	Node         string `json:"node"`
	Leader       string `json:"leader"`
	Term         uint64 `json:"term"`
	CommitIndex  uint64 `json:"commit_index"`
	AppliedIndex uint64 `json:"applied_index"`
	Digest       string `json:"digest"`
	LastToken    int64  `json:"last_token"`
	Floor        int64  `json:"floor"`
	FeatureLevel int    `json:"feature_level"`
	Nodes        []struct {
		ID          string `json:"id"`
		Role        string `json:"role"`
		ClusterAddr string `json:"cluster_addr"`
		Healthy     bool   `json:"healthy"`
		Version     string `json:"version"`
	} `json:"nodes"`
}

// View returns a node's view of the cluster.
func (c *Cluster) View(ctx context.Context, i int) (View, error) {
	var v View
	body, err := Get(ctx, c, i, "/v1/cluster")
	if err != nil {
		return v, err
	}
	return v, json.Unmarshal(body, &v)
}

// Ready returns an error unless a node's /readyz succeeds.
func (c *Cluster) Ready(ctx context.Context, i int) error {
	_, err := Get(ctx, c, i, "/readyz")
	return err
}

// Live returns an error unless a node's /livez succeeds.
func (c *Cluster) Live(ctx context.Context, i int) error {
	_, err := Get(ctx, c, i, "/livez")
	return err
}

// Get returns up to 1 MiB of a response.
func Get(ctx context.Context, c *Cluster, i int, path string) ([]byte, error) {
	resp, err := c.open(ctx, i, path)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(io.LimitReader(resp.Body, 1<<20))
}

// open sends a GET request to a node. Any status but 200 is an error. The caller closes the body.
func (c *Cluster) open(ctx context.Context, i int, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Endpoint(i)+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	if err != nil || resp.StatusCode == http.StatusOK {
		return resp, err
	}
	defer resp.Body.Close()
	got, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
	return nil, fmt.Errorf("%s of %s: status %d: %s", path, c.nodes[i].id, resp.StatusCode, bytes.TrimSpace(got))
}

// Leader returns the running node that claims to lead in the largest term, or -1. A deposed leader may still claim an
// older term.
func (c *Cluster) Leader(ctx context.Context) int {
	leader, term := -1, uint64(0)
	for i, n := range c.nodes {
		if !c.active(i) {
			continue
		}
		if v, err := c.View(ctx, i); err == nil && v.Leader == n.id && v.Term > term {
			leader, term = i, v.Term
		}
	}
	return leader
}

// Whole returns an error unless the leader lists every node as a voter at its current address.
func (c *Cluster) Whole(ctx context.Context) error {
	i := c.Leader(ctx)
	if i < 0 {
		return ErrNoLeader
	}
	v, err := c.View(ctx, i)
	if err != nil {
		return err
	}
	vote := map[string]bool{} // whether each member is a voter, by address
	for _, n := range v.Nodes {
		vote[n.ClusterAddr] = n.Role != "nonvoter"
	}
	for _, n := range c.nodes {
		n.mu.Lock()
		addr := n.clusterAddr
		n.mu.Unlock()
		if !vote[addr] {
			return fmt.Errorf("%s is not a voter at %s yet", n.id, addr)
		}
	}
	return nil
}

// Healthy returns an error unless every node is a ready voter. Until then, one more fault could cost the quorum.
func Healthy(ctx context.Context, c *Cluster) error {
	for i := range c.Size() {
		if p := c.Process(i); !p.Running() {
			return fmt.Errorf("%s exited with code %d", c.nodes[i].id, p.ExitCode())
		}
		if err := c.Ready(ctx, i); err != nil {
			return fmt.Errorf("%s is not ready: %w", c.nodes[i].id, err)
		}
	}
	return c.Whole(ctx)
}

// AwaitHealthy waits until the cluster is healthy. Otherwise it returns the last problem seen before ctx was done.
func AwaitHealthy(ctx context.Context, c *Cluster) error {
	var last error
	for {
		err := Healthy(ctx, c)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return cmp.Or(last, err)
		}
		last = err
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}
