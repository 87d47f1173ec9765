package kubernetes

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/fsm"
)

const (
	// execTimeout ends the wait for a node's pod whose machine has died.
	execTimeout = 30 * time.Second
	// podSettleTime is enough for Kubernetes to start a pod, or to remove one whose Node has been deleted.
	podSettleTime = 90 * time.Second
	// inspectAttempts bounds how often a node is inspected again, because it has started or exited, or an exec has failed.
	inspectAttempts = 5
)

// VolumeReport is the output of highwater recover-volumes inspect. Other releases read it, so its fields must stay.
type VolumeReport struct {
	HasData bool `json:"has_data"`
	// Data and Problem, which is why the data cannot be read, are set only for a stopped node.
	Data     recovery.Report `json:"data"`
	Problem  string          `json:"problem,omitempty"`
	DataDir  string          `json:"data_dir"`
	Replaces []string        `json:"replaces"` // the IDs of replaced clusters, from the pod's HIGHWATER_REPLACES
	Level    int             `json:"max_feature_level"`
	Now      time.Time       `json:"now"`
}

type podReport struct {
	VolumeReport
	running   bool   // the report comes from the node's running pod, not from a temporary pod that mounts its volume
	cluster   string // the cluster ID that the node's API reported just before the pod was inspected
	clockSkew time.Duration
}

func (k *Recovery) list(ctx context.Context) error {
	found, err := k.api.List(ctx)
	if err == nil {
		k.found = found
	}
	return err
}

// listNodes lists the StatefulSet's nodes. It includes each node that a scale-down has removed, if the node's
// PersistentVolumeClaim still exists.
func (k *Recovery) listNodes(ctx context.Context) error {
	if err := k.list(ctx); err != nil {
		return err
	}
	ordinals := map[int]bool{}
	for i := range k.replicas {
		ordinals[i] = true
	}
	for name := range k.found.Claims {
		if i, ok := k.ordinalOf(name); ok {
			ordinals[i] = true
		}
	}
	for _, i := range slices.Sorted(maps.Keys(ordinals)) {
		id := fmt.Sprint(k.request.Name, "-", i)
		k.facts.Nodes = append(k.facts.Nodes, &lostquorum.Node{ID: id})
		k.cluster.Nodes = append(k.cluster.Nodes, nodeapi.Endpoint{ID: id, URL: id})
	}
	return nil
}

// ordinalOf returns the StatefulSet ordinal of the node that owns a PersistentVolumeClaim, given the claim's name. It
// reports false if the claim is not a node's.
func (k *Recovery) ordinalOf(claim string) (int, bool) {
	suffix, found := strings.CutPrefix(claim, kubectl.ClaimOf(k.request.Name+"-"))
	i, err := strconv.ParseUint(suffix, 10, 16)
	return int(i), found && err == nil && suffix == strconv.FormatUint(i, 10)
}

// IsLocalBackup reports whether a value of --from-backup names a file on this machine, instead of a file in a
// PersistentVolumeClaim.
func IsLocalBackup(name string) bool {
	claim, _, _ := strings.Cut(name, "/")
	return claim == "" || claim == "." || claim == ".." || strings.ContainsAny(claim, `:\`)
}

// readSource reads the backup that --from-backup names. A backup in a PersistentVolumeClaim is copied through this
// machine, because its volume may be in another zone than the nodes' volumes, so that no pod could mount both.
func (k *Recovery) readSource(ctx context.Context) (err error) {
	f := &k.facts
	name := f.FromBackup
	claim, file, _ := strings.Cut(name, "/")
	_, exists := k.found.Claims[claim]
	_, isNodes := k.ordinalOf(claim)
	switch {
	case name == "":
	case IsLocalBackup(name):
		f.Backup, err = lostquorum.ReadBackup(k.cluster.API, name)
	case isNodes:
		err = fmt.Errorf("the files of %s would be set aside with the backup among them: copy it to another claim", claim)
	case !exists:
		err = fmt.Errorf("there is no claim %s; for a file on this machine, write ./%s", claim, name)
	default:
		var content []byte
		k.progress("reading " + name)
		if content, err = k.readFromClaim(ctx, claim, file); err == nil {
			f.Backup, err = lostquorum.VerifyBackup(k.cluster.API, name, content)
		}
	}
	if err != nil {
		return fmt.Errorf("--from-backup: %w", err)
	}
	return nil
}

// observeSettled finds out which pods run, at the start of a recovery. If the cluster has a leader, it waits a few
// seconds to see whether the leader lasts, because the quorum may have only just been lost.
func (k *Recovery) observeSettled(ctx context.Context) error {
	if err := k.Observe(ctx); err != nil || k.facts.WorkingNode() == "" {
		return err
	}
	return lostquorum.AwaitLossOfLeader(ctx, k, k.cluster)
}

// Observe updates the facts about which pods run. It fails if a pod runs and does not respond, because the pod's memory
// may be the only copy of the data. It waits before failing, because Kubernetes takes seconds to report that a container
// has started or exited.
func (k *Recovery) Observe(ctx context.Context) error {
	f, c := &k.facts, k.cluster
	exited := map[string]bool{} // the pods whose container has exited, and so has no data that is only in memory
	for end, told := time.Now().Add(min(podSettleTime, f.Wait)), false; ; told = true {
		if err := cmp.Or(k.list(ctx), c.Survey(ctx)); err != nil {
			return err
		}
		f.Cluster = c.State
		var silent []error
		var unsettled []string
		for _, n := range f.Nodes {
			pod, failure := k.found.Pods[n.ID], c.Errors[n.ID]
			exited[n.ID] = exited[n.ID] || pod.HasRun && !pod.Runs
			n.Runs = failure == nil
			if n.Runs {
				continue
			}
			if isPermanent(failure) && pod.Runs {
				return k.silenceError(n.ID, failure)
			} else if pod.Runs && !exited[n.ID] {
				silent, unsettled = append(silent, k.silenceError(n.ID, errors.New(c.Failures[n.ID]))), append(unsettled, n.ID)
			} else if pod.Machine != "" && !pod.HasRun {
				unsettled = append(unsettled, n.ID)
			}
		}
		if late := time.Now().After(end); late && silent != nil {
			return errors.Join(silent...)
		} else if late || unsettled == nil {
			return nil
		}
		if !told {
			k.progress("waiting for " + strings.Join(unsettled, ", ") + " to respond")
		}
		if err := nodeapi.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

func isPermanent(err error) bool {
	return errors.Is(err, kubectl.ErrForbidden) || errors.Is(err, kubectl.ErrOldImage)
}

// silenceError returns the error for a pod that runs but cannot be inspected. It does not advise deleting the pod's
// PersistentVolumeClaim, because nothing is known about the pod's data.
func (k *Recovery) silenceError(pod string, err error) error {
	remedy := "Correct that. If its machine is lost, make sure that it stays off, and delete the Node " + k.found.Pods[pod].Machine
	switch {
	// Add no remedy, because the API server's message already names the missing permission.
	case errors.Is(err, kubectl.ErrForbidden):
		return fmt.Errorf("%s cannot be asked: %w", pod, err)
	case errors.Is(err, kubectl.ErrOldImage):
		remedy = "See Recover pods with an older image in " + manual
	}
	return fmt.Errorf("%s runs, and may have the only copy of the data in its memory, but cannot be asked: %w. %s", pod, err, remedy)
}

// InspectData reads the state of every node's data, through its pod or its volume. It repeats that for a node that has
// started or exited meanwhile.
func (k *Recovery) InspectData(ctx context.Context) error {
	f := &k.facts
	k.reports = map[string]podReport{}
	var failure error
	for attempt := 0; ; attempt++ {
		if err := k.Observe(ctx); err != nil {
			return err
		}
		outdated := f.Where(func(n *lostquorum.Node) bool {
			report, found := k.reports[n.ID]
			return !found || report.running != n.Runs || report.cluster != f.Cluster.Views[n.ID].ClusterID
		})
		if len(outdated) == 0 {
			break
		}
		if attempt == inspectAttempts {
			return cmp.Or(failure, fmt.Errorf("%s keeps starting and exiting: read its log, and run the same command again", outdated[0].ID))
		}
		failure = nil
		for _, n := range outdated {
			if err := k.inspectNode(ctx, n); isPermanent(err) || errors.Is(err, errWorkerDidNotStart) {
				return err
			} else if err != nil {
				failure = err
			}
		}
	}
	level := 0
	for _, report := range k.reports {
		level = max(level, report.Level)
	}
	for _, n := range f.Nodes {
		report := k.reports[n.ID]
		n.HasData, n.Skew, n.DataDir = report.HasData, report.clockSkew, report.DataDir
		n.Level = cmp.Or(level, fsm.NewestLevel) // if no volume was read, assume the newest feature level; the restore will check it
		n.Data = lostquorum.Data{Report: report.Data, Problem: report.Problem}
		if f.Cluster.Views[n.ID].ClusterID != "" {
			n.Data = lostquorum.DataOfRunning(f.Cluster, n.ID, n.HasData)
		} else if report.running && report.HasData {
			n.Data.Problem = "its node runs, but belongs to no cluster"
		}
	}
	return nil
}

func (k *Recovery) inspectNode(ctx context.Context, n *lostquorum.Node) (err error) {
	delete(k.reports, n.ID)
	report := podReport{running: n.Runs, cluster: k.facts.Cluster.Views[n.ID].ClusterID}
	var output []byte
	switch claim := k.found.Claims[kubectl.ClaimOf(n.ID)]; {
	case report.running:
		if output, err = k.api.Exec(ctx, n.ID, execTimeout, nil, "recover-volumes", "inspect"); err != nil {
			return k.silenceError(n.ID, err)
		}
	// The node's PersistentVolumeClaim cannot be read: either it has no volume, or it is being deleted, so that no new
	// pod can mount it. If it has a volume, assume that the volume has data, to be safe.
	case claim.Volume == "" || claim.Deleted:
		report.HasData = claim.Volume != ""
		k.reports[n.ID] = report
		return nil
	default:
		k.progress("reading the volume of " + n.ID)
		if output, err = k.inWorker(ctx, kubectl.ClaimOf(n.ID), nil, "recover-volumes", "inspect", "--stopped", "--node-id="+n.ID); err != nil {
			return fmt.Errorf("the volume of %s cannot be read: %w", n.ID, err)
		}
	}
	if err := json.Unmarshal(output, &report.VolumeReport); err != nil {
		return fmt.Errorf("the report of %s is incomplete: %w", n.ID, err)
	}
	report.clockSkew = time.Until(report.Now)
	k.reports[n.ID] = report
	return nil
}
