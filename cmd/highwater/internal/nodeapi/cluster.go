// Package nodeapi queries the status of all nodes of a cluster, and waits for that status to change. highwater apply
// and the recovery commands use it.
package nodeapi

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
)

// PollInterval is the pause between two rounds of requests to the nodes.
const PollInterval = 250 * time.Millisecond

// Endpoint is where the API reaches a node.
type Endpoint struct{ ID, URL string }

// Cluster sends requests to the HTTP APIs of a cluster's nodes. Its State is the result of the last survey, which is
// one request to each node for its view of the cluster.
type Cluster struct {
	State
	API    API
	Nodes  []Endpoint
	Access setup.Access
	Errors map[string]error // the error of each node whose request failed in the last Survey, by node ID
}

// AddKey adds an API key to try after the others.
func (c *Cluster) AddKey(key string) {
	if key != "" && !slices.Contains(c.Access.APIKeys, key) {
		c.Access.APIKeys = append(c.Access.APIKeys, key)
	}
}

func (c *Cluster) Survey(ctx context.Context) error {
	var urls []string
	for _, n := range c.Nodes {
		urls = append(urls, n.URL)
	}
	responses, err := c.API.Ask(ctx, c.Access, urls)
	if err != nil {
		return err
	}
	var views []wire.Cluster
	for _, v := range responses {
		if v.Cluster != nil {
			views = append(views, *v.Cluster)
		}
	}
	c.State, c.Errors = NewState(views...), map[string]error{}
	for i, v := range responses {
		// Record the failure without the prefix "no-leader". The client adds that to every failed connection, even if
		// the cluster has a leader.
		if v.Err != nil {
			c.Errors[c.Nodes[i].ID] = v.Err
			c.Failures[c.Nodes[i].ID] = strings.TrimPrefix(errtext.Explain(v.Err), "no-leader: no node responded: ")
		}
	}
	return nil
}

// Await asks the nodes repeatedly until a condition holds or limit has passed, and reports whether the condition holds.
func (c *Cluster) Await(ctx context.Context, limit time.Duration, condition func() bool) (bool, error) {
	for end := time.Now().Add(limit); ; {
		if err := c.Survey(ctx); err != nil {
			return false, err
		}
		if holds := condition(); holds || time.Now().After(end) {
			return holds, nil
		}
		if err := Sleep(ctx, PollInterval); err != nil {
			return false, err
		}
	}
}

// URLs returns the nodes' API URLs. The nodes that serve come first, so that no request waits for a lost machine. If
// strangers is set, it adds the members that the cluster reports but c.Nodes lacks.
func (c *Cluster) URLs(strangers bool) []string {
	var serving, others []string
	for _, n := range c.Nodes {
		if c.Serves(n.ID) {
			serving = append(serving, n.URL)
		} else if c.IsMember(n.ID) || !c.Exists() {
			others = append(others, n.URL)
		}
	}
	for _, n := range c.Current.Nodes {
		if url := "https://" + n.HTTPAddr; strangers && n.HTTPAddr != "" && !slices.Contains(slices.Concat(serving, others), url) {
			others = append(others, url)
		}
	}
	return append(serving, others...)
}

// AwaitHealthy waits until the cluster can spare a node. If it still cannot after limit, the error says why.
func (c *Cluster) AwaitHealthy(ctx context.Context, limit time.Duration) error {
	for end := time.Now().Add(limit); ; {
		err := c.CheckHealth(ctx)
		if err == nil || time.Now().After(end) {
			return err
		}
		if err := errors.Join(Sleep(ctx, PollInterval), c.Survey(ctx)); err != nil {
			return err
		}
	}
}

func (c *Cluster) CheckHealth(ctx context.Context) error {
	found, err := c.API.Health(ctx, c.Access, c.URLs(true))
	if err == nil && found.State != survey.Healthy && found.State != survey.Full {
		err = errors.New(strings.Join(append([]string{found.State}, found.Causes...), "; "))
	}
	return err
}

// Remove removes a member, and succeeds if the node is no member afterwards. It retries, because the cluster may still be
// settling from the previous change, and because a leader that removes itself may not report its success. Before each
// attempt, it calls permitted, and stops if that returns an error.
func (c *Cluster) Remove(ctx context.Context, id string, permitted func() error) error {
	const attempts, pause = 4, 2 * time.Second
	gone := func() bool { return c.HasLeader() && !c.IsMember(id) }
	var failure error
	for limit, attempt := time.Duration(0), 0; ; limit, attempt = pause, attempt+1 {
		if done, err := c.Await(ctx, limit, gone); done || err != nil {
			return err
		}
		if attempt == attempts {
			return failure
		}
		if err := permitted(); err != nil {
			return err
		}
		if failure = c.API.Remove(ctx, c.Access, c.URLs(false), id); failure == nil {
			failure = errors.New("it is still listed as a member")
		}
	}
}

// Sleep waits for d, and returns an error if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
