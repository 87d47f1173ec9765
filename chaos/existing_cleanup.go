//go:build unix

package chaos

import (
	"context"
	"errors"
	"strings"

	"github.com/highwater/highwater/lease"
)

// Leftover is something that a run created, or may have, and did not remove.
type Leftover struct {
	// Kind is sequence, leases, sessions or table. The Name of leases and of sessions is a prefix.
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

func (l Leftover) String() string { return l.Kind + " " + l.Name + ": " + l.Reason }

// cleanUp removes what the run has created, even if ctx is done, and returns what is left.
func (r *run) cleanUp(ctx context.Context) (left []Leftover) {
	if r.guardedPostgres {
		left = append(left, Leftover{"table", "highwater_chaos", "runs share it, so it stays in PostgreSQL"})
	}
	e := r.existing
	if e == nil {
		return left
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTime)
	defer cancel()
	for _, name := range e.sequences {
		if err := e.deleteSequence(ctx, name); isForbidden(err) {
			reason := "highwater sequence delete requires the permission operate:" + namespace
			left = append(left, Leftover{"sequence", name, reason})
		} else if err != nil {
			left = append(left, Leftover{"sequence", name, "highwater sequence delete failed: " + err.Error()})
		}
	}
	const expire = "any that remain expire within seconds: "
	if err := e.endSessions(ctx); err != nil {
		left = append(left, Leftover{"sessions", e.prefix, expire + err.Error()})
	}
	if err := e.releaseLeases(ctx); err != nil {
		left = append(left, Leftover{"leases", e.prefix, expire + err.Error()})
	}
	return left
}

// deleteSequence deletes a sequence if it exists. It reads the sequence first, because a node refuses a deletion
// without the permission even if there is no sequence.
func (e *existing) deleteSequence(ctx context.Context, name string) error {
	_, err := e.client.Sequence(ctx, name)
	if err == nil {
		err = e.client.DeleteSequence(ctx, lease.DeleteSequenceRequest{Name: name})
	}
	if errors.Is(err, lease.ErrSequenceUnknown) {
		return nil
	}
	return err
}

// endSessions ends the sessions that the workloads have abandoned. It leaves the API key's other sessions alone.
func (e *existing) endSessions(ctx context.Context) error {
	if !e.sessions {
		return nil
	}
	for session, err := range e.client.Sessions(ctx) {
		if err == nil && strings.HasPrefix(session.Holder, e.prefix) {
			err = unlessEnded(e.client.EndSession(ctx, lease.EndSessionRequest{Session: session.ID}))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (e *existing) releaseLeases(ctx context.Context) error {
	if !e.leases {
		return nil
	}
	for held, err := range e.client.List(ctx, e.prefix) {
		if err == nil {
			err = unlessEnded(e.client.Release(ctx, lease.ReleaseRequest{Resource: held.Resource, Token: held.Token}))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
