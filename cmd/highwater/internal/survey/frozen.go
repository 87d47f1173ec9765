package survey

import (
	"context"
	"errors"
	"slices"

	"github.com/highwater/highwater/lease"
)

// FrozenSequences is the part of a command's output that lists the frozen sequences, whose next value an operator must
// set.
type FrozenSequences struct {
	Frozen []string `json:"frozen_sequences,omitempty"`
	// Failure is why Frozen may be incomplete.
	Failure string `json:"frozen_sequences_error,omitzero"`
}

// FindFrozen lists the frozen sequences, by asking the first healthy endpoint. It asks nobody if no endpoint is healthy or
// the endpoints belong to several clusters. It reports nothing to an API key that may not list all sequences.
func (e Endpoints) FindFrozen(ctx context.Context, views []View) (found FrozenSequences) {
	at := slices.IndexFunc(views, View.Serves)
	if at < 0 || len(ByCluster(views)) > 1 {
		return found
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	c, err := e.ClientOf(views[at].Destination)
	if err != nil {
		return FrozenSequences{Failure: err.Error()}
	}
	defer c.Close()
	for q, err := range c.Sequences(ctx, "") {
		if err != nil && !errors.Is(err, &lease.Error{Code: lease.CodeForbidden}) {
			found.Failure = err.Error()
		} else if q.Frozen {
			found.Frozen = append(found.Frozen, q.Name)
		}
	}
	return found
}
