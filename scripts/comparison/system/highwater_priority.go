package system

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// LeadFromLast makes the last of three nodes the leader, as an election could. Priorities would not undo an operator's transfer
// for ten minutes, so it leaves that node as the only one with the whole log.
func (h *Highwater) LeadFromLast(ctx context.Context, c *Cluster) error {
	nodes, err := c.Nodes(ctx)
	if err != nil || nodes[0] == c.nodes[2] {
		return err
	}
	leader, other := nodes[0], c.nodes[0]
	if other == leader {
		other = c.nodes[1]
	}
	other.Kill()
	if _, err := h.request(ctx, leader, "POST", "/v1/sequences/lead", "{}"); err != nil {
		return err
	}
	leader.Kill()
	if err := errors.Join(c.Restart(ctx, other), c.Restart(ctx, leader)); err != nil {
		return err
	}
	if nodes, err = c.Nodes(ctx); err == nil && nodes[0] != c.nodes[2] {
		return fmt.Errorf("%s was elected instead of the last node", nodes[0].name())
	}
	return err
}

// PreferFirst restarts the first node with a priority, and returns how long it then takes to become the leader.
func (h *Highwater) PreferFirst(ctx context.Context, c *Cluster) (time.Duration, error) {
	first := c.nodes[0]
	first.Kill()
	first.command = append(first.command, "--leader-priority", "1")
	began := time.Now()
	if err := c.Restart(ctx, first); err != nil {
		return 0, err
	}
	err := first.await(ctx, func(ctx context.Context) error {
		s, err := h.status(ctx, first)
		if err == nil && !s.leader {
			return errors.New("it does not lead")
		}
		return err
	})
	return time.Since(began), err
}
