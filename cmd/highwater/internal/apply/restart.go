package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/httpapi/wire"
)

// restart gives a node its package and its remaining files, and restarts it. If a node that worked fails, it gets its
// previous files back.
func (r *Run) restart(ctx context.Context, m *machine) error {
	// A node that does not serve may restart in a degraded cluster, since that may be its repair, unless the quorum needs it.
	worked := r.cluster.serves(m.id) || !m.crashing && !r.cluster.hasQuorumWithout(m.id, len(r.facts.machines))
	previous := pick(m.have, m.outdated())
	if err := r.prepareRestart(ctx, m, worked); err != nil {
		return fmt.Errorf("%s was not restarted: %s", m.id, errtext.Explain(err))
	}
	failure := r.restartAndWait(ctx, m)
	if failure == nil && worked {
		failure = r.cluster.awaitHealthy(ctx, r.facts.Wait)
	}
	if failure == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	failure = fmt.Errorf("%s failed after its restart: %s. %s", m.id, errtext.Explain(failure), r.lastLog(ctx, m))
	if len(previous) == 0 || !worked {
		return failure
	}
	r.progress(m.id + " failed; restoring its previous settings")
	if err := r.put(ctx, m, previous, m.isNew()); err != nil {
		return fmt.Errorf("%w. Its previous settings COULD NOT BE RESTORED: %v", failure, err)
	}
	if err := r.restartAndWait(ctx, m); err != nil {
		return fmt.Errorf("%w. It has its previous settings, and STILL DOES NOT SERVE: %v", failure, err)
	}
	return fmt.Errorf("%w. It has its previous settings, and serves again", failure)
}

// prepareRestart checks again what may have changed since the plan, and then installs.
func (r *Run) prepareRestart(ctx context.Context, m *machine, needsHealth bool) error {
	if needsHealth {
		if err := r.cluster.awaitHealthy(ctx, r.facts.Wait); err != nil {
			return fmt.Errorf("the cluster cannot spare it: %s", errtext.Explain(err))
		}
		if err := r.cluster.survey(ctx); err != nil {
			return err
		}
	}
	if paused := r.cluster.paused(); paused != nil {
		return fmt.Errorf("%s is paused", paused[0])
	}
	if err := r.checkLocks(ctx); err != nil {
		return err
	}
	if err := r.service(ctx, m, "expect-running"); err != nil {
		return err
	}
	if err := r.install(ctx, m); err != nil {
		return err
	}
	return r.put(ctx, m, pick(m.want, m.outdated()), m.isNew())
}

func (r *Run) restartAndWait(ctx context.Context, m *machine) error {
	r.progress("restarting " + m.id)
	if err := r.service(ctx, m, "restart"); err != nil {
		return err
	}
	if serves, err := r.cluster.await(ctx, r.facts.Wait, func() bool { return r.cluster.serves(m.id) }); serves || err != nil {
		return err
	}
	return errors.New(r.cluster.whyNotServing(m.id))
}

// hasQuorumWithout reports whether the other voters serve without a node, or the directory has no other.
func (c clusterState) hasQuorumWithout(id string, nodes int) bool {
	others := slices.DeleteFunc(slices.Clone(c.current.Nodes), func(n wire.Node) bool { return n.ID == id || n.Role == wire.RoleNonvoter })
	serving := slices.DeleteFunc(slices.Clone(others), func(n wire.Node) bool { return !c.serves(n.ID) })
	return nodes == 1 || len(serving) > (len(others)+1)/2
}
