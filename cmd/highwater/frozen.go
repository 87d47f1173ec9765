package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/highwater/highwater/lease"
)

// frozenSequences is the part of a result that names the sequences that need a start.
type frozenSequences struct {
	Frozen []string `json:"frozen_sequences,omitempty"`
	// Failure is why Frozen may be incomplete.
	Failure string `json:"frozen_sequences_error,omitzero"`
}

// findFrozen asks the first endpoint that is healthy. It asks none if there is none or there are two clusters, and it
// reports nothing to an API key that may not list all sequences.
func (f endpointFlags) findFrozen(ctx context.Context, views []view) (found frozenSequences) {
	at := slices.IndexFunc(views, view.serves)
	if at < 0 || len(endpointsByCluster(views)) > 1 {
		return found
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	c, err := f.clientOf(views[at].destination)
	if err != nil {
		return frozenSequences{Failure: err.Error()}
	}
	for q, err := range c.Sequences(ctx, "") {
		if err != nil && !errors.Is(err, &lease.Error{Code: lease.CodeForbidden}) {
			found.Failure = err.Error()
		} else if q.Frozen {
			found.Frozen = append(found.Frozen, q.Name)
		}
	}
	return found
}

// serves reports whether the endpoint's own node is healthy and knows a leader.
func (v view) serves() bool {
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

func (f frozenSequences) print(w io.Writer) {
	printFrozen(w, f.Frozen)
	if f.Failure != "" {
		fmt.Fprintln(w, "could not check for frozen sequences:", f.Failure)
	}
}

func printFrozen(w io.Writer, sequences []string) {
	for _, name := range sequences {
		fmt.Fprintf(w, "frozen: %s; restart it above every value it may have issued: highwater sequence start %s N\n",
			name, "'"+strings.ReplaceAll(name, "'", `'\''`)+"'")
	}
}
