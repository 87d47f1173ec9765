package kubernetes

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/versioned"
	"github.com/highwater/highwater/lease"
)

const (
	// recordAnnotation holds the record of the latest recovery, as JSON.
	recordAnnotation = "highwater/recovery"
	// scriptStarts is the annotation in which the recovery script of v0.17.0 stored the sequences' start values. Its
	// value is JSON in base64.
	scriptStarts = "highwater/starts"
)

// record describes the latest recovery. It is an annotation of the StatefulSet, so that one update changes both the record
// and the number of replicas.
type record struct {
	Version int `json:"version"`
	// Run is the ID of the run that began last. It takes the place of a lock, which could outlive its run: the latest run
	// takes over, and earlier runs fail.
	Run string `json:"run"`
	// Replicas is the number of replicas from before a run stopped the pods, or 0 if they are not stopped.
	Replicas int `json:"replicas,omitzero"`
	// RescueDir has the backups that the latest recovery has taken of the pods' memory.
	RescueDir string `json:"rescue_dir,omitempty"`
	// BackupCluster is the cluster ID in the backup that the latest recovery restores.
	BackupCluster string             `json:"backup_cluster,omitempty"`
	Lineage       lostquorum.Lineage `json:"lineage"`
}

func readRecord(annotations map[string]string) (record, error) {
	stored := &record{Version: versioned.Version, Lineage: lostquorum.Lineage{Version: versioned.Version}}
	var err error
	if text := annotations[recordAnnotation]; text != "" {
		if stored, err = versioned.Decode[record]([]byte(text)); err != nil {
			return record{}, fmt.Errorf("the annotation %s %w", recordAnnotation, err)
		}
	}
	starts := map[string]lease.Token{}
	if text := annotations[scriptStarts]; text != "" {
		decoded, err := base64.StdEncoding.DecodeString(text)
		if err = cmp.Or(err, json.Unmarshal(decoded, &starts)); err != nil {
			return record{}, fmt.Errorf("the annotation %s is corrupt: %w", scriptStarts, err)
		}
	}
	for name, start := range stored.Lineage.Starts {
		starts[name] = max(starts[name], start)
	}
	stored.Lineage.Starts = starts
	return *stored, nil
}

func (k *Recovery) readStatefulSet(ctx context.Context) (err error) {
	if k.set, err = k.api.StatefulSet(ctx); err != nil {
		return err
	}
	if k.record, err = readRecord(k.set.Annotations); err != nil {
		return err
	}
	k.replicas = cmp.Or(k.set.Replicas, k.record.Replicas)
	switch {
	case k.replicas <= 0:
		return errors.New(k.request.Name + " has no replicas: scale it to the number of nodes that it should have")
	case k.set.DeletesClaims:
		return errors.New("stopping the pods would delete their volumes: set the StatefulSet's persistentVolumeClaimRetentionPolicy.whenScaled to Retain")
	case k.set.HidesReplaced:
		return fmt.Errorf("the pods must take %s from the ConfigMap %s-replaces: see Name the old cluster in %s",
			setup.ReplacesSetting, k.request.Name, manual)
	}
	named, err := k.api.Replaced(ctx)
	k.facts.NamedClusters = slices.Concat(named, k.set.OwnReplaced)
	return err
}

// TakeOver records this run of recover-kubernetes as the latest. It then deletes the temporary pods that other runs
// have created, which ends the commands in those pods.
func (k *Recovery) TakeOver(ctx context.Context) error {
	k.record.Run = k.runID
	if err := k.StoreLineage(ctx); err != nil {
		return err
	}
	if err := k.list(ctx); err != nil {
		return err
	}
	return k.deletePods(ctx, k.otherWorkers())
}

// CheckLocks fails if someone else has changed the StatefulSet's spec or the recovery's record.
func (k *Recovery) CheckLocks(ctx context.Context) error {
	now, err := k.api.StatefulSet(ctx)
	if err != nil {
		return err
	}
	if now.UID != k.set.UID || now.Generation != k.set.Generation || now.Annotations[recordAnnotation] != k.set.Annotations[recordAnnotation] {
		return errors.New("someone else has changed " + k.request.Name + " meanwhile, so this run has stopped: " +
			"wait for any other run, suspend any tool that syncs the release, and run the same command again")
	}
	k.set = now
	return nil
}

// StoreLineage writes the recovery's state, which includes the history of cluster IDs and recoveries, to the
// StatefulSet's annotation.
func (k *Recovery) StoreLineage(ctx context.Context) error {
	if b := k.facts.SourceBackup(); k.record.Lineage.Recovery.Backup == "" {
		k.record.BackupCluster = ""
	} else if b != nil && b.Checksum() == k.record.Lineage.Recovery.Backup {
		k.record.BackupCluster = b.ClusterID
	}
	return k.update(ctx, kubectl.Change{Replicas: k.set.Replicas})
}

// update applies a change to the StatefulSet, along with the annotation that has the recovery's state. It does so only
// if nobody else has changed that annotation or the spec.
func (k *Recovery) update(ctx context.Context, change kubectl.Change) error {
	k.record.Replicas = 0
	if change.Replicas == 0 {
		k.record.Replicas = k.replicas
	}
	if !k.hasRescued() {
		k.record.RescueDir = ""
	}
	change.Annotations = map[string]string{recordAnnotation: string(versioned.Encode(k.record))}
	const attempts = 10 // retry, because an update of the StatefulSet's status also causes a conflict
	for attempt := 1; ; attempt++ {
		if err := k.CheckLocks(ctx); err != nil {
			return err
		}
		now, err := k.api.Update(ctx, k.set, change)
		if err == nil {
			k.set = now
		}
		if !errors.Is(err, kubectl.ErrConflict) || attempt == attempts {
			return err
		}
	}
}

// replacedClusters returns the old clusters' IDs, which the new cluster's nodes must have in HIGHWATER_REPLACES.
func (k *Recovery) replacedClusters() []string {
	h := k.record.Lineage
	ids := slices.Concat(h.Clusters, k.facts.NamedClusters, []string{k.record.BackupCluster})
	ids = slices.DeleteFunc(ids, func(id string) bool { return id == "" || id == h.Recovery.NewCluster })
	slices.Sort(ids)
	return slices.Compact(ids)
}

// markReplaced writes the old clusters' IDs to the ConfigMap from which the pods get HIGHWATER_REPLACES. A node refuses
// to start if its own cluster is in that list, so call markReplaced only once the old cluster is never to run again.
func (k *Recovery) markReplaced(ctx context.Context) error {
	ids := k.replacedClusters()
	if len(ids) == 0 {
		return nil
	}
	if err := k.api.SetReplaced(ctx, k.set, ids); err != nil {
		return fmt.Errorf("%s was not set: %w", setup.ReplacesSetting, err)
	}
	return nil
}
