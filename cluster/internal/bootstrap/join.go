package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// joinFlags maps the fields of a join request to the flags that set them.
var joinFlags = map[string]string{
	"id": "--node-id", "cluster_addr": "--cluster-advertise", "http_addr": "--http-advertise",
}

// permanent lists the refusals that a retry cannot fix.
var permanent = []lease.Code{
	lease.CodeRefused, lease.CodeBadRequest, lease.CodeForbidden, lease.CodeUnauthenticated, lease.CodeNotFound,
}

// Join calls cfg.Join until the cluster accepts or refuses the node. If cfg.InitialCluster is set, a conflict with an
// existing member, such as a duplicate node ID, is not final. Join keeps retrying, so an operator only has to remove
// that member.
func Join(ctx context.Context, cfg Config) (clusterID string, err error) {
	var logged time.Time
	for ok := true; ok; ok = task.Sleep(ctx, joinInterval) {
		clusterID, err := cfg.Join(ctx)
		details := []any{"instance", cfg.Store.Identity().Instance, "error", err}
		var refusal *lease.Error
		switch {
		case err == nil && clusterID != "":
			return clusterID, nil
		case ctx.Err() != nil:
			return "", ctx.Err()
		case errors.As(err, &refusal) && joinFlags[refusal.Field] != "":
			return "", lease.BadRequest(joinFlags[refusal.Field], "%s", refusal.Detail)
		case errors.As(err, &refusal) && refusal.Code == lease.CodeRefused && len(cfg.InitialCluster) > 0:
			details = append(details, "hint", refusal.Procedure)
		case errors.As(err, &refusal) && slices.Contains(permanent, refusal.Code):
			if refusal.Procedure != "" {
				// Format err with %v instead of wrapping it. A wrapped refusal would select its own exit code, but the
				// process must exit with the code of a failed start.
				return "", hint.With(fmt.Errorf("--join: %v", err), "%s", refusal.Procedure)
			}
			return "", fmt.Errorf("--join: %w", err)
		}
		if time.Since(logged) >= logInterval {
			logged = time.Now()
			cfg.Logger.Info("waiting to join the cluster", details...)
		}
	}
	return "", ctx.Err()
}
