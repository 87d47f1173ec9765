package recovery

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/lease"
)

// survivorStartTimeout is how long finish-recovery --resume waits for a node that has just been started.
const survivorStartTimeout = time.Minute

const (
	// leaderInterval is the pause between two requests while waiting for a leader.
	leaderInterval = 200 * time.Millisecond
	// pollInterval is the pause between two requests while waiting for the nodes to refresh each other's status.
	pollInterval = 100 * time.Millisecond
)

// Cluster is the cluster that is being recovered.
type Cluster struct {
	survey.Endpoints
	// Note shows a message to the operator.
	Note func(format string, args ...any)
	// AcceptOverflow resumes the nodes even if a node's list of refused sequences has overflowed. A paused node refuses
	// requests to start a sequence, and lists their names so that the operator can start those sequences before
	// resuming.
	AcceptOverflow bool
}

// AwaitLeader polls the endpoints until one of them is serving requests, or one of them rejects the API key. It waits
// for at most survivorStartTimeout, and returns what each endpoint last reported. It returns no error, because the
// caller's next request reports any.
func (r Cluster) AwaitLeader(ctx context.Context, views []survey.View) []survey.View {
	decides := func(v survey.View) bool {
		return v.Serves() || errors.Is(v.Err, &lease.Error{Code: lease.CodeUnauthenticated})
	}
	if !slices.ContainsFunc(views, decides) {
		r.Note("waiting up to a minute for a leader")
	}
	end := time.Now().Add(survivorStartTimeout)
	for !slices.ContainsFunc(views, decides) && time.Now().Before(end) {
		select {
		case <-time.After(leaderInterval):
		case <-ctx.Done():
			return views
		}
		views = r.AskAll(ctx)
	}
	return views
}

// CheckOneCluster refuses endpoints that belong to several clusters. outcome says what was therefore not done.
func CheckOneCluster(views []survey.View, outcome string) error {
	if len(survey.ByCluster(views)) <= 1 {
		return nil
	}
	return hint.With(errors.New("--endpoints: must belong to one cluster; "+outcome),
		"run highwater status, and see Split brain in docs/incidents.md")
}

// canGrant reports whether the voters that respond and are not paused are a majority.
func canGrant(members []wire.Node, paused func(wire.Node) bool) bool {
	voters, serving := 0, 0
	for _, n := range members {
		if n.Role == wire.RoleNonvoter {
			continue
		}
		voters++
		if n.Healthy && !paused(n) {
			serving++
		}
	}
	return serving >= quorum.Of(voters)
}

func pausedMembers(v survey.View) []wire.Node {
	if v.Cluster == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(v.Cluster.Nodes), func(n wire.Node) bool { return !n.Paused })
}
