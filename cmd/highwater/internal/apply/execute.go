package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/errtext"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/httpapi/auth"
)

// reloadTime is enough for a node to load the auth file and the certificates that it has just been given.
const reloadTime = 1500 * time.Millisecond

// Execute carries out the plan, and reports each step to progress. What fails on a machine is added to NotDone.
// An error means that the directory could not be written, or that ctx has ended.
func (r *Run) Execute(ctx context.Context, progress func(string)) error {
	var mu sync.Mutex
	r.progress = func(text string) {
		mu.Lock()
		defer mu.Unlock()
		progress(text)
	}
	defer func() { r.DirectoryChanged = r.dir.changed }()
	if len(r.Plan)+len(r.plan.copies) > 0 {
		r.dir.addRevision(r.revision)
	}
	r.dir.record.Formed = r.facts.hasFormed()
	r.noteCluster()
	warned := len(r.dir.update.Warnings)
	if err := r.dir.commit(); err != nil {
		return err
	}
	r.Applied = true
	for _, warning := range r.dir.update.Warnings[warned:] {
		r.warn("%s", warning)
	}

	r.copyFiles(ctx)
	err := r.changeNodes(ctx)
	if err == nil && len(r.NotDone) == 0 {
		err = r.verify(ctx)
	}
	if err != nil {
		r.NotDone = append(r.NotDone, errtext.Explain(err))
	}
	return cmp.Or(ctx.Err(), r.recordOutcome(ctx))
}

func (r *Run) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
	r.progress("warning: " + fmt.Sprintf(format, args...))
}

func (r *Run) noteCluster() {
	r.dir.record.Formed = r.dir.record.Formed || r.cluster.exists()
	if r.cluster.hasLeader() {
		r.dir.record.FeatureLevel = r.cluster.current.FeatureLevel
	}
}

// service runs an action of remote/service.sh.
func (r *Run) service(ctx context.Context, m *machine, action string) error {
	_, err := r.sessions[m.id].run(ctx, step{script: "service", args: []string{action}})
	return err
}

// install installs the package, if the machine needs it.
func (r *Run) install(ctx context.Context, m *machine) error {
	if !m.check.installs {
		return nil
	}
	r.progress("installing the package on " + m.id)
	_, err := r.sessions[m.id].run(ctx, step{script: "service", args: []string{"install"}, timeout: packageTimeout})
	m.check.installs = err != nil
	return err
}

// lastLog returns the end of a sentence about a failed node.
func (r *Run) lastLog(ctx context.Context, m *machine) string {
	output, _ := r.sessions[m.id].run(ctx, step{script: "service", args: []string{"log"}}) // the failure matters more
	return "Its log ends with: " + cmp.Or(oneLine(output), "nothing")
}

// put replaces files on a machine, and updates its record. It fails if the settings or the auth file have been edited.
func (r *Run) put(ctx context.Context, m *machine, files setup.Files, isNew bool) error {
	var unchanged []string
	for name, content := range pick(m.have, []string{settingsFile, authFile}) {
		if !m.isBlank() { // otherwise the package may have brought its own settings
			unchanged = append(unchanged, name, sha256Of(content))
		}
	}
	have := maps.Clone(m.have)
	maps.Copy(have, files)
	after := machineRecord{Version: recordVersion, Revision: r.revision, Files: checksumsOf(have), Revoked: r.plan.revoked, New: isNew}
	during := after
	during.Files = checksumsOf(have)
	for name := range files {
		during.Files[name] = append(during.Files[name], checksum(m.have, name))
	}
	content := setup.Files{".during": encodeRecord(during), ".after": encodeRecord(after)}
	maps.Copy(content, files)
	if _, err := r.sessions[m.id].run(ctx, step{script: "copy", args: unchanged, input: archive(content)}); err != nil {
		return err
	}
	m.have, m.record = have, &after
	m.unreadable = slices.DeleteFunc(m.unreadable, func(name string) bool { return files[name] != nil })
	return nil
}

// copyFiles serves every machine at once, and continues after a failure: the others must still lose a revoked API key.
func (r *Run) copyFiles(ctx context.Context) {
	var copying sync.WaitGroup
	reloads, failures := false, make([]error, len(r.plan.copies))
	for i, c := range r.plan.copies {
		reloads = reloads || c.running != nil && len(c.names) > 0
		copying.Go(func() {
			var err error
			if !c.installed && r.plan.starts(c.machine) { // the package creates the files' owner
				err = r.install(ctx, c.machine)
			}
			if err == nil {
				err = r.put(ctx, c.machine, pick(c.want, c.names), c.isNew())
			}
			if err == nil && len(c.names) > 0 {
				r.progress("copied to " + c.id)
			}
			failures[i] = err
		})
	}
	copying.Wait()
	for i, c := range r.plan.copies {
		if failures[i] != nil {
			c.failure = failures[i].Error()
			r.NotDone = append(r.NotDone, fmt.Sprintf("the copy to %s failed, so it may keep its old API keys and settings: %s", c.id, c.failure))
		}
	}
	if reloads {
		_ = sleep(ctx, reloadTime) // the next step notices an interruption
	}
}

// changeNodes stops at the first failure.
func (r *Run) changeNodes(ctx context.Context) error {
	if r.plan.forms && len(usable(r.plan.together)) < len(r.plan.together) {
		return errors.New("no node was started, because a new cluster needs every machine")
	}
	for _, m := range usable(r.plan.enables) {
		r.progress("enabling " + m.id)
		if err := r.service(ctx, m, "enable"); err != nil {
			return fmt.Errorf("%s was not enabled: %w", m.id, err)
		}
	}
	if err := r.remove(ctx, r.plan.evictions); err != nil {
		return err
	}
	if err := r.start(ctx, usable(r.plan.together)...); err != nil {
		return err
	}
	for _, m := range usable(r.plan.joiners) {
		if err := r.start(ctx, m); err != nil {
			return err
		}
	}
	if err := r.remove(ctx, r.plan.removals); err != nil {
		return err
	}
	return r.restartAll(ctx)
}

// start waits until the nodes vote, which a healthy cluster does not imply.
func (r *Run) start(ctx context.Context, group ...*machine) error {
	if len(group) == 0 {
		return nil
	}
	for _, m := range group {
		if err := r.install(ctx, m); err != nil {
			return fmt.Errorf("%s was not started: %w", m.id, err)
		}
	}
	for _, m := range group {
		r.progress("starting " + m.id)
		var err error
		if !m.isStopped() { // an earlier attempt to form the cluster has started it with other settings
			err = r.service(ctx, m, "stop")
		}
		if err == nil {
			err = r.service(ctx, m, "start")
		}
		if err != nil {
			return fmt.Errorf("%s was not started: %w", m.id, err)
		}
	}
	lags := func(m *machine) bool { return !r.cluster.votes(m.id) }
	if done, err := r.cluster.await(ctx, r.facts.Wait, func() bool { return !slices.ContainsFunc(group, lags) }); done || err != nil {
		return err
	}
	group = slices.DeleteFunc(slices.Clone(group), func(m *machine) bool { return !lags(m) })
	silent := slices.IndexFunc(group, func(m *machine) bool { return r.cluster.failures[m.id] != "" })
	m := group[max(silent, 0)] // the others may only be waiting for it
	return fmt.Errorf("%s was started, but does not serve: %s. %s", m.id, r.cluster.whyNotServing(m.id), r.lastLog(ctx, m))
}

func (r *Run) remove(ctx context.Context, removals []removal) error {
	for _, m := range removals {
		if m.replaced && m.failure != "" {
			continue
		}
		r.progress("removing " + m.id)
		if err := r.removeOne(ctx, m); err != nil {
			return fmt.Errorf("%s was not removed: %s", m.id, errtext.Explain(err))
		}
	}
	return nil
}

func (r *Run) removeOne(ctx context.Context, m removal) error {
	ours := !m.replaced && m.failure == ""
	if ours && m.enabled { // first, because a removed node joins again at its next start
		if err := r.service(ctx, m.machine, "disable"); err != nil {
			return err
		}
	}
	if err := r.cluster.remove(ctx, m.id); err != nil {
		if ours && m.enabled && r.cluster.isMember(m.id) { // a member must survive a reboot
			err = errors.Join(err, r.service(ctx, m.machine, "enable"))
		}
		return err
	}
	switch {
	case m.replaced:
	case !ours:
		r.warn("the machine of %s cannot be used: %s. If it ever boots, the node joins again with its old API keys, "+
			"unless you rotate the join key", m.id, m.failure)
	case m.installed && (m.hasData || !m.isBlank() || !m.isStopped()):
		if err := r.service(ctx, m.machine, "stop"); err != nil {
			return err
		}
		r.warn("the machine of %s still has its data, the join key and a valid certificate", m.id)
	}
	return nil
}

// verify waits until every node votes and has loaded the directory's API keys, and the cluster can spare one.
func (r *Run) verify(ctx context.Context) error {
	keys, err := auth.Open(filepath.Join(r.dir.path, r.facts.machines[0].id, authFile))
	if err != nil {
		return err
	}
	var problems []string
	done, err := r.cluster.await(ctx, r.facts.Wait, func() bool {
		problems = nil
		for _, m := range r.facts.machines {
			if !r.cluster.votes(m.id) {
				problems = append(problems, m.id+" does not serve: "+r.cluster.whyNotServing(m.id))
			} else if digest := r.cluster.views[m.id].KeysDigest; digest != keys.Digest() && digest != "" { // as before v0.10.0
				problems = append(problems, m.id+" has not loaded the directory's API keys")
			}
		}
		return problems == nil
	})
	if !done {
		return cmp.Or(err, errors.New(strings.Join(problems, "; ")))
	}
	if err := r.cluster.awaitHealthy(ctx, r.facts.Wait); err != nil {
		return fmt.Errorf("the cluster is not healthy: %s", errtext.Explain(err))
	}
	return nil
}

// recordOutcome notes that the cluster exists, and which nodes have served, so that no later run takes them for new.
func (r *Run) recordOutcome(ctx context.Context) error {
	served := slices.DeleteFunc(usable(r.plan.machines), func(m *machine) bool {
		return m.record == nil || !m.record.New || !r.cluster.serves(m.id)
	})
	if len(served) > 0 {
		r.dir.addRevision(r.revision)
	}
	r.noteCluster()
	if err := r.dir.saveRecord(); err != nil {
		return err
	}
	r.onEach(served, func(m *machine, _ *session) error { return r.put(ctx, m, nil, false) })
	for _, m := range served {
		if m.failure != "" {
			r.NotDone = append(r.NotDone, fmt.Sprintf("the record on %s was not updated: %s", m.id, m.failure))
		}
	}
	return nil
}
