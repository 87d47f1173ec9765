package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

// markReplaced writes the old clusters' IDs to HIGHWATER_REPLACES in every node's settings, permanently. Call it only
// after the old data is set aside, because a node refuses to start if its own cluster is in that list.
func (r *Run) markReplaced(ctx context.Context) error {
	h := r.facts.lineage
	ids := slices.Clone(h.Clusters)
	// Keep the IDs that HIGHWATER_REPLACES already has. If they come from a recovery by hand, apply has no other record
	// of them.
	for _, m := range r.facts.machines {
		ids = append(ids, setup.Replaced(m.want[settingsFile])...)
	}
	slices.Sort(ids)
	r.replaced = slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return id == h.Recovery.NewCluster })
	if len(r.replaced) == 0 {
		return nil
	}
	r.dir.addRevision(r.revision)
	if err := r.dir.saveRecord(); err != nil {
		return err
	}
	changed, err := setup.MarkReplaced(r.dir.path, r.replaced)
	if r.dir.changed = r.dir.changed || changed; err != nil {
		return err
	}
	return r.onAll(r.locked, func(m *machine, _ connection) error {
		m.setWant(r.withReplaced(m.want))
		m.check.environment[setup.ReplacesSetting] = strings.Join(r.replaced, ",")
		if slices.Equal(setup.Replaced(m.have[settingsFile]), r.replaced) {
			return nil
		}
		if err := r.put(ctx, m, r.withReplaced(pick(m.have, []string{settingsFile})), m.isNew()); err != nil {
			return fmt.Errorf("%s was not set on %s: %w", setup.ReplacesSetting, m.id, err)
		}
		return nil
	})
}

// withReplaced returns a node's files with the value of HIGHWATER_REPLACES that this run has written, if any. The files
// that were read at the start of the run lack that value.
func (r *Run) withReplaced(files setup.Files) setup.Files {
	if len(r.replaced) > 0 {
		files = maps.Clone(files)
		files[settingsFile] = setup.WithReplaced(files[settingsFile], r.replaced)
	}
	return files
}
