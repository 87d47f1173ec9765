package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
)

type resume struct{ clientFlags }

// Run resumes every endpoint that responds, and fails if any does not.
func (r *resume) Run(ctx context.Context, out *streams) error {
	views := r.askAll(ctx)
	if err := checkOneCluster(views, "nothing was resumed"); err != nil {
		return err
	}
	done, paused := []wire.Resumed{}, pausedMembers(views)
	var failures []error
	for _, endpoint := range r.Endpoints {
		node, err := r.resumeAt(ctx, endpoint)
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", endpoint, err))
			continue
		}
		done = append(done, node)
		delete(paused, node.Node)
	}
	if len(done) == 0 {
		return errors.Join(failures...)
	}
	frozen := r.findFrozen(ctx, views)
	err := out.print(struct {
		Nodes []wire.Resumed `json:"nodes"`
		frozenSequences
	}{done, frozen}, func(w io.Writer) {
		for _, node := range done {
			if node.WasPaused {
				fmt.Fprintln(w, "resumed", node.Node)
			} else {
				fmt.Fprintln(w, node.Node, "was not paused")
			}
		}
		frozen.print(w)
	})
	if len(paused) > 0 {
		out.note("warning: still paused: %s\nhint: list each node's own URL in --endpoints",
			strings.Join(slices.Sorted(maps.Keys(paused)), ", "))
	}
	return errors.Join(append(failures, err)...)
}

// checkOneCluster refuses endpoints that belong to several clusters. outcome says what was therefore not done.
func checkOneCluster(views []view, outcome string) error {
	if len(endpointsByCluster(views)) <= 1 {
		return nil
	}
	return hint.With(errors.New("--endpoints: must belong to one cluster; "+outcome),
		"run highwater status, and see Split brain in docs/incidents.md")
}

func (r *resume) resumeAt(ctx context.Context, endpoint string) (wire.Resumed, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	c, err := r.clientOf(endpoint)
	if err != nil {
		return wire.Resumed{}, err
	}
	return c.ResumeNode(ctx)
}

// pausedMembers returns the IDs of the members that are paused in any view.
func pausedMembers(views []view) map[string]bool {
	paused := map[string]bool{}
	for _, v := range views {
		if v.Cluster == nil {
			continue
		}
		for _, n := range v.Cluster.Nodes {
			if n.Paused {
				paused[n.ID] = true
			}
		}
	}
	return paused
}
