package kubernetes

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
)

// findRescued chooses the directory for backups of running nodes that have lost their files, and lists the backups
// already there. Only such nodes need a backup before they are stopped, because any other node's state stays on its
// volume.
func (k *Recovery) findRescued() {
	f := &k.facts
	if len(f.InMemory()) == 0 && !k.hasRescued() {
		return
	}
	f.RescueDir = k.request.RescueDir
	if k.hasRescued() && (k.request.Terminal || len(f.InMemory()) == 0) {
		f.RescueDir = cmp.Or(f.RescueDir, k.record.RescueDir)
	}
	if k.request.Terminal {
		f.RescueDir = cmp.Or(f.RescueDir, k.request.Name+"-rescued")
	}
	if absolute, err := filepath.Abs(f.RescueDir); err == nil && f.RescueDir != "" {
		f.RescueDir = absolute
	}
	f.ListRescued(k.cluster.API)
}

// hasRescued reports whether an interrupted run has backed up state that existed only in the pods' memory. That run may
// then have stopped the pods.
func (k *Recovery) hasRescued() bool {
	return k.record.RescueDir != "" && k.record.Lineage.Recovery.IsRepeatable()
}

// adoptEarlyStart detects that the recovered cluster is already running, although the recovery has not recorded its
// start. That happens if the recovery command is interrupted just after it has recovered a volume, and a tool such as
// Argo CD then starts the pods. The recovered cluster is still paused, so adoptEarlyStart records it as started, and
// the recovery continues with it.
func (k *Recovery) adoptEarlyStart() {
	f := &k.facts
	for _, n := range f.Where(f.IsRewritten) {
		id := n.Data.FoundCluster
		if id != "" && len(f.Where(func(other *lostquorum.Node) bool { return other.Data.FoundCluster == id && (other != n || n.Runs) })) > 0 {
			f.Lineage.Recovery.Phase, f.Lineage.Recovery.NewCluster = lostquorum.Started, id
			f.Lineage.AddCluster(k.record.BackupCluster)
			f.Lineage.AddCluster(id)
		}
	}
}

// decide plans the recovery and stores the plan in k.plan, or returns the reasons why the recovery must not proceed.
func (k *Recovery) decide() (refused []string) {
	f := &k.facts
	if refused = slices.Concat(f.WhyNotDown(), k.WhyNotReady()); refused != nil {
		return refused
	}
	k.plan, refused = f.Plan()
	if !f.Continues() {
		refused = append(refused, k.whyMemoryIsAtRisk()...)
	}
	if refused != nil {
		return refused
	}
	if k.plan.Begins() && len(f.Candidates()) == 1 {
		return k.whyNotStart(f.Candidates()[0].ID)
	}
	for _, id := range k.plan.Cleared {
		if f.Node(id).Runs && !k.stopsPods() {
			refused = append(refused, id+" runs with the data of another cluster than the recovered one: delete its claim and its pod")
		}
	}
	return refused
}

// WhyNotReady implements [lostquorum.Site].
func (k *Recovery) WhyNotReady() (all []string) {
	f := &k.facts
	if id := f.Survivor; id != "" && f.Node(id) == nil {
		all = append(all, fmt.Sprintf("--survivor: must be one of %s, not %s", strings.Join(lostquorum.IDsOf(f.Nodes), ", "), id))
	}
	for _, n := range f.Nodes {
		if claim := k.found.Claims[kubectl.ClaimOf(n.ID)]; claim.Deleted && n.HasData {
			all = append(all, fmt.Sprintf("the claim of %s is being deleted, so stopping that pod could destroy the volume %s: "+
				"see Save a pod whose claim is being deleted in %s", n.ID, claim.Volume, manual))
		}
	}
	return all
}

func (k *Recovery) whyMemoryIsAtRisk() []string {
	f := &k.facts
	if holders := lostquorum.IDsOf(f.InMemory()); holders != nil && f.RescueDir == "" {
		return []string{"the files have disappeared in " + strings.Join(holders, ", ") + ", so a backup of their memory may be the only " +
			"copy of the data: add --rescue-dir, with a directory that outlasts this job"}
	}
	isChosen := f.Survivor != "" || f.Backup != nil || f.WithoutBackup
	if k.hasRescued() && f.Rescued == nil && len(f.InMemory()) == 0 && !isChosen {
		return []string{"an interrupted run has saved the pods' memory in " + k.record.RescueDir + ", and that may be the newest data: " +
			"name a directory that has those files with --rescue-dir, or choose another source with --survivor, --from-backup or --without-backup"}
	}
	return nil
}

func (k *Recovery) whyNotStart(survivor string) []string {
	if !slices.Contains(lostquorum.IDsOf(k.pods()), survivor) {
		return []string{"a scale-down has removed the pod of the survivor, " + survivor + ": raise replicas, which can also restore the quorum"}
	}
	return nil
}
