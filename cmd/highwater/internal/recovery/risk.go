package recovery

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// recoveryCheckTimeout bounds the requests with which resume checks whether the recovery is finished. A node without a
// leader takes 5 s to say so.
const recoveryCheckTimeout = 10 * time.Second

// Risk is the part of resume's result that says why resuming may repeat tokens and values.
type Risk struct {
	Warning   string   `json:"recovery_warning,omitzero"`
	Sequences []string `json:"sequences_at_risk,omitempty"`
}

// FindRisk reports whether a recovery is unfinished, so that resuming the paused nodes could repeat tokens or sequence
// values. It asks each endpoint in turn. It reports no risk if the cluster already grants leases, because resuming the
// remaining nodes then changes nothing.
func (r Cluster) FindRisk(ctx context.Context, views []survey.View) Risk {
	if !slices.ContainsFunc(views, func(v survey.View) bool { return len(pausedMembers(v)) > 0 }) {
		return Risk{}
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryCheckTimeout)
	defer cancel()
	var failure error
	for _, v := range survey.ServingFirst(views) {
		if v.Cluster == nil || failure != nil && ctx.Err() != nil {
			continue
		}
		risk, err := r.riskAt(ctx, v.Destination)
		switch {
		case err == nil:
			return risk
		// The API key lacks the admin permission. Report no risk, because the key cannot resume a node either.
		case errors.Is(err, &lease.Error{Code: lease.CodeForbidden}):
			return Risk{}
		case errors.Is(err, &lease.Error{Code: lease.CodeRefused}) && !pausedWhileOneIsDown(v):
			return Risk{}
		}
		if failure == nil {
			failure = err
		}
	}
	return Risk{Warning: "cannot check whether a recovery was finished: " + errtext.Explain(failure)}
}

// pausedWhileOneIsDown reports whether grants have stopped while some voters are paused and some member is down. The
// cluster counts a silent voter as unpaused, so it may refuse a request for the recovery's status as if it were not
// paused. The caller must not conclude from that refusal that the cluster grants leases.
func pausedWhileOneIsDown(v survey.View) bool {
	members := v.Cluster.Nodes
	return slices.ContainsFunc(members, func(n wire.Node) bool { return !n.Healthy }) &&
		!canGrant(members, func(n wire.Node) bool { return n.Paused })
}

func (r Cluster) riskAt(ctx context.Context, d survey.Destination) (risk Risk, _ error) {
	c, err := r.ClientOf(d)
	if err != nil {
		return risk, err
	}
	state, err := c.Recovery(ctx)
	if err != nil || state.Finished {
		return risk, err
	}
	risk.Warning = "no recovery was finished during this pause, so tokens and sequence values can be issued twice"
	for q, err := range c.Sequences(ctx, "") {
		if err != nil {
			risk.Warning += "; cannot list the sequences: " + errtext.Explain(err)
		} else if !q.Frozen && (q.Start != lease.StartAutomatic || !FollowsClocks(state, q.Last)) {
			risk.Sequences = append(risk.Sequences, q.Name)
		}
	}
	return risk, nil
}
