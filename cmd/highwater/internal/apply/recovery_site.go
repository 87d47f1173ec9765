package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/versioned"
)

// machineSite implements [lostquorum.Site] for highwater apply --recover.
type machineSite struct{ *Run }

// recover carries out a recovery's plan.
func (r *Run) recover(ctx context.Context) error {
	run := lostquorum.Run{ID: r.revision, Site: machineSite{r}, Cluster: r.cluster, Plan: r.plan.recovery, Progress: r.progress}
	err := run.Execute(ctx)
	r.Recovery, r.Frozen = run.Continuation, run.Frozen
	return err
}

func (r machineSite) Facts() *lostquorum.Facts { return r.facts.forRecovery() }

func (r machineSite) CheckLocks(ctx context.Context) error { return r.checkLocks(ctx) }

func (r machineSite) TakeOver(ctx context.Context) error { return r.updateDirectory(ctx) }

// StoreLineage writes the history of recoveries to the cluster's directory, and then to each machine.
func (r machineSite) StoreLineage(ctx context.Context) error {
	if err := r.dir.saveLineage(); err != nil {
		return err
	}
	return r.onAll(r.locked, func(m *machine, c connection) error {
		if _, err := c.run(ctx, call{script: "lineage", input: versioned.Encode(*r.facts.lineage)}); err != nil {
			return fmt.Errorf("the record on %s was not updated: %w", m.id, err)
		}
		return nil
	})
}

// Stop stops and disables the nodes, so that no reboot starts a node with its old data. It then installs the Highwater
// package on the machines, and copies the nodes' configuration files to them.
func (r machineSite) Stop(ctx context.Context) error {
	stopping := slices.Concat(r.facts.named(r.plan.recovery.Cleared), usable(r.facts.leaving))
	err := r.onAll(stopping, func(m *machine, _ connection) error {
		if !m.installed && m.isStopped() {
			return nil
		}
		r.progress("stopping " + m.id)
		if err := cmp.Or(r.service(ctx, m, "disable"), r.service(ctx, m, "stop")); err != nil {
			return fmt.Errorf("%s was not stopped: %w", m.id, err)
		}
		m.enabled, m.running, m.crashing = false, nil, false
		return nil
	})
	if err != nil {
		return err
	}
	err = r.onAll(machinesOf(r.plan.with(actStart)), func(m *machine, _ connection) error {
		if err := r.install(ctx, m, context.Context.Err); err != nil {
			return fmt.Errorf("the package was not installed on %s: %w", m.id, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.copyFiles(ctx, r.plan.with(actCopy))
	if len(usable(r.locked)) < len(r.locked) {
		return errors.New("a recovery needs every machine that is not lost")
	}
	return nil
}

func (r machineSite) Rewrite(ctx context.Context, id string, backup []byte, flags ...string) (recovery.Report, error) {
	m, action := r.facts.machine(id), "recover"
	if backup != nil {
		action = "restore"
	}
	done, err := r.runRecover(ctx, m, action, backup, flags...)
	if err == nil {
		m.hasData, m.data = true, lostquorum.DataOfRewritten(done)
	}
	return done, err
}

func (r machineSite) SetAside(ctx context.Context, ids []string) error {
	if err := r.checkLocks(ctx); err != nil {
		return err
	}
	return r.onAll(r.facts.named(ids), func(m *machine, c connection) error {
		output, err := c.run(ctx, call{script: "data", args: []string{"set-aside", m.realDataDir()}})
		if err != nil {
			return fmt.Errorf("the data of %s was not set aside: %w", m.id, err)
		}
		if m.hasData {
			r.progress(fmt.Sprintf("moved the data of %s to %s", m.id, oneLine(output)))
		}
		m.hasData, m.data = false, lostquorum.Data{}
		return nil
	})
}

// setPause replaces the HIGHWATER_PAUSED lines in the machines' settings with lines, which may be empty.
func (r machineSite) setPause(ctx context.Context, lines []byte) error {
	return r.onAll(r.locked, func(m *machine, _ connection) error {
		if lines == nil && !pauseLine.Match(m.have[settingsFile]) {
			return nil
		}
		unpaused := maps.Clone(m.have)
		unpaused[settingsFile] = pauseLine.ReplaceAll(m.have[settingsFile], nil)
		files := withPauseOf(setup.Files{settingsFile: lines}, unpaused)
		if err := r.put(ctx, m, pick(files, []string{settingsFile}), m.isNew()); err != nil {
			return fmt.Errorf("HIGHWATER_PAUSED was not changed on %s: %w", m.id, err)
		}
		return nil
	})
}

// StartNewCluster starts the nodes that have the new cluster's data. In a recovery without any data, it starts the
// empty nodes that are to form the cluster.
func (r machineSite) StartNewCluster(ctx context.Context) error {
	f := &r.facts
	founds := f.lineage.Recovery.NewCluster == ""
	// Write the old clusters' IDs to HIGHWATER_REPLACES in each node's settings. Do so just before the start, because a
	// machine may have been replaced since an interrupted run wrote them.
	if err := r.markReplaced(ctx); err != nil {
		return err
	}
	// Empty nodes that form a new cluster need HIGHWATER_PAUSED to start paused. A node that highwater recover has
	// prepared does not, because its data directory stores the pause.
	if founds {
		if err := r.setPause(ctx, []byte("HIGHWATER_PAUSED=true\n")); err != nil {
			return err
		}
	}
	staysAsItIs := func(m *machine) bool { return !m.isStopped() || !founds && !r.Facts().HasNewData(m.node()) }
	if err := r.start(ctx, slices.DeleteFunc(slices.Clone(r.locked), staysAsItIs)); err != nil {
		return err
	}
	if err := r.Facts().AwaitNewCluster(ctx, r.cluster); err != nil || !founds {
		return err
	}
	f.lineage.AddCluster(r.cluster.Current.ClusterID)
	return lostquorum.Save(ctx, r, func(record *lostquorum.Record) { record.NewCluster = r.cluster.Current.ClusterID })
}

// StartOthers starts the nodes that are not yet members of the new cluster. It does so by planning and carrying out an
// ordinary run of apply.
func (r machineSite) StartOthers(ctx context.Context) error {
	f := &r.facts
	// Wait for nodes that are still joining, which an interrupted run may have just started.
	joins := func(m *machine) bool { return m.running != nil && !r.cluster.Votes(m.id) }
	if _, err := r.cluster.Await(ctx, min(lostquorum.SettleTime, f.Wait), func() bool { return !slices.ContainsFunc(r.locked, joins) }); err != nil {
		return err
	}
	if err := r.inspectAgain(ctx); err != nil {
		return err
	}
	f.Start = slices.Concat(f.Start, idsOf(machinesOf(r.plan.with(actStart))), idsOf(f.where(func(m *machine) bool { return !f.cluster.IsMember(m.id) })))
	rest := decideRoutine(f)
	if rest.refusals != nil {
		return errors.New(strings.Join(rest.refusals, "; "))
	}
	rest.drop(func(s step) bool { return s.action == actUpdate })
	r.plan, r.NotDone = rest, append(r.NotDone, rest.undone...)
	if len(rest.steps) > 0 {
		r.dir.addRevision(r.revision)
	}
	if err := r.dir.saveRecord(); err != nil {
		return err
	}
	if err := r.takeSteps(ctx); err != nil || !f.lineage.Recovery.IsPending() || rest.undone != nil || len(usable(r.locked)) < len(r.locked) {
		return err
	}
	return lostquorum.Save(ctx, r, func(record *lostquorum.Record) { record.Phase = lostquorum.Finished })
}

// PrepareResume removes HIGHWATER_PAUSED from the machines' settings, so that no restart pauses a node again.
func (r machineSite) PrepareResume(ctx context.Context) error {
	if !r.cluster.Grants() {
		// Check again that no lost machine has returned, because the user may have taken a long time to confirm.
		if reasons := r.probeGivenUp(ctx, false); len(reasons) > 0 {
			return lostquorum.StaysPaused(errors.New(strings.Join(reasons, "; ")))
		}
	}
	return r.setPause(ctx, nil)
}
