package apply

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
	"github.com/highwater/highwater/cmd/highwater/internal/versioned"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/hint"
)

// directory is the cluster's directory, which highwater init wrote and which holds each node's settings. It includes
// the update that a run has planned for those files.
type directory struct {
	path    string
	nodes   map[string]setup.Files // each node's files before the update, by node ID
	update  *setup.Update
	record  directoryRecord
	lineage lostquorum.Lineage
	stored  setup.Files // the files that store d.record and d.lineage, as on disk; nil before the first run
	// changed means that the run has written to the directory.
	changed bool
}

// readDirectory reads r.Dir, the directory with each node's settings, and plans the update of those files. It writes
// nothing.
func readDirectory(r Request) (*directory, error) {
	d := &directory{path: r.Dir, stored: setup.Files{}, lineage: lostquorum.Lineage{Version: versioned.Version}}
	var err error
	if d.nodes, err = setup.ReadNodes(r.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("--dir: %w", err)
	}
	if len(d.nodes) == 0 {
		return nil, hint.With(fmt.Errorf("--dir: %s contains no node's directory that you can read", r.Dir),
			"name the directory that highwater init wrote, which is --dir . if you are in it")
	}
	if err := d.plan(r, false); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(d.update.Nodes, func(n setup.Written) bool { return n.InPlace }) {
		return nil, hint.With(errors.New("nodes that share a machine run from their directories"), "use highwater init --update")
	}
	for _, id := range slices.Concat(r.Start, r.Replace, r.Overwrite) {
		if !slices.ContainsFunc(d.update.Nodes, func(n setup.Written) bool { return n.ID == id }) {
			return nil, fmt.Errorf("%s has no node %s", r.Dir, id)
		}
	}
	return d, cmp.Or(d.readRecord(), load(d, directoryLineageFile, &d.lineage))
}

func (d *directory) plan(r Request, rotateJoinKey bool) (err error) {
	d.update, err = setup.Plan(r.Dir, setup.Request{
		Nodes: r.Nodes, Names: r.Names, Renew: r.Renew, RotateCA: r.RotateCA, Inherit: true, RotateJoinKey: rotateJoinKey,
		Forget: slices.DeleteFunc(slices.Clone(r.Remove), func(id string) bool { return !d.lists(id) }),
	})
	return err
}

// lists reports whether a node has a subdirectory, or is in another node's HIGHWATER_INITIAL_CLUSTER.
func (d *directory) lists(id string) bool {
	for other, files := range d.nodes {
		if other == id || slices.Contains(listedIDs(settingsOf(files)), id) {
			return true
		}
	}
	return false
}

// load decodes the named JSON file of the cluster's directory. If the file does not exist, into stays unchanged.
func load[R directoryRecord | lostquorum.Lineage](d *directory, name string, into *R) error {
	path := filepath.Join(d.path, name)
	content, err := os.ReadFile(path)
	d.stored[name] = content
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	decoded, err := versioned.Decode[R](content)
	if errors.Is(err, versioned.ErrNewer) {
		return hint.With(fmt.Errorf("%s %w", path, err), "use that release")
	} else if err != nil {
		return hint.With(fmt.Errorf("%s %w", path, err), "restore it from where you store the directory")
	}
	*into = *decoded
	return nil
}

// readRecord loads applied.json, in which apply remembers its earlier runs. Before the first run, it starts a new
// record with the checksums of the nodes' present files.
func (d *directory) readRecord() error {
	d.record = directoryRecord{Version: versioned.Version, Adopted: map[string]checksums{}}
	for id, files := range d.nodes {
		d.record.Adopted[id] = checksumsOf(files)
	}
	if err := load(d, directoryRecordFile, &d.record); err != nil {
		return err
	}
	hosts := map[string]string{}
	maps.Copy(hosts, d.record.Hosts)
	for id, files := range d.nodes {
		hosts[id], _, _ = net.SplitHostPort(settingsOf(files)["HIGHWATER_HTTP_ADVERTISE"])
	}
	for _, n := range d.update.Nodes {
		hosts[n.ID] = n.Host
	}
	d.record.Hosts = hosts
	return nil
}

// checkDropped fails if the update drops addresses from the nodes' HIGHWATER_INITIAL_CLUSTER in a way that could cause
// a split brain.
func (d *directory) checkDropped(ctx context.Context, c *nodeapi.Cluster, removed []string) error {
	if len(d.update.Dropped) == 0 {
		return nil
	}
	views, err := c.API.Ask(ctx, c.Access, c.Access.Endpoints)
	if err != nil {
		return err
	}
	// Check a copy of the update, because CheckDropped adds warnings to its receiver, and those would repeat what the
	// plan says.
	u := *d.update
	doubt, err := u.CheckDropped(withoutRemoved(views, removed, d.update.Lists))
	if doubt != "" {
		return hint.With(errors.New(doubt), "if every node is stopped, make that change with highwater init --update, and then apply it")
	}
	if slices.ContainsFunc(views, survey.View.IsMember) {
		return hint.With(err, "remove or move fewer nodes at once; to replace every machine, add the new ones in an earlier run")
	}
	return err
}

// withoutRemoved returns what each node reports about the cluster (its view), as if the nodes in removed had already
// left. It changes a view only if at least three healthy voters stay in HIGHWATER_INITIAL_CLUSTER.
//
// This lets one run remove the old half of a cluster once the new half serves. The check for a split brain requires
// that a majority of the members stay, so it would refuse that run if it counted the removed nodes as members.
func withoutRemoved(views []survey.View, removed []string, lists func(id, clusterAddr string) bool) []survey.View {
	views = slices.Clone(views)
	for i, v := range views {
		if v.Cluster == nil {
			continue
		}
		after := *v.Cluster
		after.Nodes = slices.DeleteFunc(slices.Clone(after.Nodes), func(n wire.Node) bool { return slices.Contains(removed, n.ID) })
		staying := slices.DeleteFunc(slices.Clone(after.Nodes), func(n wire.Node) bool {
			return !n.Healthy || n.Role == wire.RoleNonvoter || !lists(n.ID, n.ClusterAddr)
		})
		if len(staying) >= 3 {
			views[i].Cluster = &after
		}
	}
	return views
}

// commit writes applied.json, and then the planned changes to the nodes' files. It fails instead if the directory has
// changed since it was read.
func (d *directory) commit() error {
	// Read the directory again to detect concurrent edits. A read error needs no handling, because the comparison then
	// fails.
	nodes, _ := setup.ReadNodes(d.path)
	stored := setup.Files{}
	for name := range d.stored {
		stored[name], _ = os.ReadFile(filepath.Join(d.path, name))
	}
	same := func(a, b setup.Files) bool { return maps.EqualFunc(a, b, bytes.Equal) }
	if !same(stored, d.stored) || !maps.EqualFunc(nodes, d.nodes, same) || d.update.CheckInputs() != nil {
		return hint.With(fmt.Errorf("%s changed while this command ran, so nothing was changed", d.path), "run the same command again")
	}
	if err := d.saveRecord(); err != nil {
		return err
	}
	// Save the addresses that nodes have left during a recovery before the update deletes them from the settings. A
	// repeated run must still check that no node runs there.
	if len(d.lineage.Abandoned) > 0 {
		if err := d.saveLineage(); err != nil {
			return err
		}
	}
	d.changed = d.changed || len(d.update.Changes) > 0
	return d.update.Apply()
}

// addRevision adds a run's ID, called a revision, to the directory's list of runs. The caller must save that list
// before it writes the revision to any machine. Otherwise, after an interruption, a machine would have a revision that
// the directory lacks, and the next run would refuse the directory as outdated.
func (d *directory) addRevision(revision string) {
	if !slices.Contains(d.record.Revisions, revision) {
		d.record.Revisions = append(d.record.Revisions, revision)
	}
}

func (d *directory) saveRecord() error { return save(d, directoryRecordFile, d.record) }

func (d *directory) saveLineage() error { return save(d, directoryLineageFile, d.lineage) }

// save writes r to the named JSON file of the cluster's directory. It skips the write if r is unchanged, because the
// directory may be read-only.
func save[R directoryRecord | lostquorum.Lineage](d *directory, name string, r R) error {
	content := versioned.Encode(r)
	if old, err := versioned.Decode[R](d.stored[name]); err == nil && bytes.Equal(versioned.Encode(*old), content) {
		return nil
	}
	if err := setup.WriteFile(filepath.Join(d.path, name), content); err != nil {
		return err
	}
	d.stored[name], d.changed = content, true
	return nil
}
