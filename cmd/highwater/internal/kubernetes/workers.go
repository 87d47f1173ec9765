package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
)

// workerTimeout bounds one command in a temporary pod that mounts a volume for the recovery. The command may have to
// replay or transfer a large state.
const workerTimeout = time.Hour

var errWorkerDidNotStart = errors.New("a pod did not start")

func workerNames(workers []kubectl.Worker) (names []string) {
	for _, w := range workers {
		names = append(names, w.Name)
	}
	return names
}

// otherWorkers returns the names of the temporary pods that other runs of recover-kubernetes have created.
func (k *Recovery) otherWorkers() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(k.found.Pods)), func(name string) bool {
		return !k.found.Pods[name].Worker || slices.Contains(workerNames(k.workers), name)
	})
}

// inWorker runs highwater in a temporary pod, which mounts only the PersistentVolumeClaim claim, and returns the
// output.
func (k *Recovery) inWorker(ctx context.Context, claim string, input []byte, args ...string) ([]byte, error) {
	pod, err := k.worker(ctx, claim)
	if err != nil {
		return nil, err
	}
	// Check that no other run of recover-kubernetes has taken over the recovery, and do so only after creating the pod.
	// A run that takes over after this check then finds the pod and deletes it, which stops the command in the pod.
	if err := k.CheckLocks(ctx); err != nil {
		return nil, err
	}
	return k.api.Exec(ctx, pod, workerTimeout, input, args...)
}

func (k *Recovery) readFromClaim(ctx context.Context, claim, file string) ([]byte, error) {
	pod, err := k.worker(ctx, claim)
	if err != nil {
		return nil, err
	}
	return k.api.ReadFile(ctx, pod, workerTimeout, path.Join(kubectl.BackupDir, file))
}

// worker returns the name of a running temporary pod that mounts the given PersistentVolumeClaim, and creates the pod
// if necessary. A ResourceQuota may allow only one pod besides the nodes, so it first deletes this run's older
// temporary pods to make room.
func (k *Recovery) worker(ctx context.Context, claim string) (string, error) {
	if err := k.list(ctx); err != nil {
		return "", err
	}
	if i := slices.IndexFunc(k.workers, func(w kubectl.Worker) bool { return w.Claim == claim && k.found.Pods[w.Name].Runs }); i >= 0 {
		return k.workers[i].Name, nil
	}
	room := k.replicas + 1 - len(k.facts.Where(k.hasPod)) - len(k.otherWorkers())
	if err := k.deleteWorkers(ctx, max(0, len(k.workers)+1-max(room, 1))); err != nil {
		return "", err
	}
	if _, exists := k.found.Claims[claim]; !exists {
		if err := k.api.CreateClaim(ctx, k.set, claim); err != nil {
			return "", err
		}
	}
	k.created++
	_, isNodes := k.ordinalOf(claim)
	w := kubectl.Worker{Name: fmt.Sprintf("%s-recover-%s%d", k.request.Name, k.runID[:6], k.created), Claim: claim, Backups: !isNodes}
	for _, pod := range k.found.Pods {
		// If a pod is using the volume, schedule the temporary pod on the same machine, where the volume is attached.
		if slices.Contains(pod.Claims, claim) && !pod.Ended {
			w.Machine = cmp.Or(pod.Machine, w.Machine)
		}
	}
	k.workers = append(k.workers, w) // note the pod first, because a request that fails may still have created it
	if err := k.api.CreateWorker(ctx, k.set, w); err != nil {
		if others := k.otherWorkers(); others != nil {
			err = fmt.Errorf("%w. If no other run is in progress, delete the pods that one has left: %s", err, strings.Join(others, ", "))
		}
		return "", err
	}
	return w.Name, k.awaitWorker(ctx, w)
}

func (k *Recovery) awaitWorker(ctx context.Context, w kubectl.Worker) error {
	_, err := k.awaitObjects(ctx, func() bool {
		pod, exists := k.found.Pods[w.Name]
		return !exists || pod.Runs || pod.Ended
	})
	pod, exists := k.found.Pods[w.Name]
	switch {
	case err != nil:
		return err
	case pod.Runs:
		k.mountedOn[w.Claim] = pod.Machine
		return nil
	case !exists:
		return cmp.Or(k.CheckLocks(ctx), errors.New("someone has deleted the pod "+w.Name))
	case pod.HasRun:
		return fmt.Errorf("%w with %s, but exited at once, as it does if %w", errWorkerDidNotStart, w.Claim, kubectl.ErrOldImage)
	}
	remedy := "See the events of " + w.Name
	if !w.Backups && !pod.Ended {
		remedy += ". " + k.adviceOnLostVolume(w.Claim)
	}
	return fmt.Errorf("%w with %s: %s. %s", errWorkerDidNotStart, w.Claim, strings.TrimSuffix(cmp.Or(pod.Problem, "it is pending"), "."), remedy)
}

func (k *Recovery) hasPod(n *lostquorum.Node) bool {
	_, exists := k.found.Pods[n.ID]
	return exists
}

// deleteWorkers deletes count of the temporary pods that this run has created, the oldest first.
func (k *Recovery) deleteWorkers(ctx context.Context, count int) error {
	err := k.deletePods(ctx, workerNames(k.workers[:count]))
	if err == nil {
		k.workers = k.workers[count:]
	}
	return err
}

// deletePods deletes pods, and waits until they are gone, and with them their commands and mounts.
func (k *Recovery) deletePods(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := k.api.DeletePods(ctx, names...); err != nil {
		return err
	}
	return k.awaitDeletion(ctx, names)
}

func (k *Recovery) awaitDeletion(ctx context.Context, pods []string) error {
	remains := func(name string) bool {
		_, exists := k.found.Pods[name]
		return exists || k.found.Claims[kubectl.ClaimOf(name)].Deleted
	}
	// Stop waiting if someone else has changed the StatefulSet, because pods that were started again would never
	// disappear.
	var changed error
	gone, err := k.awaitObjects(ctx, func() bool {
		if !slices.ContainsFunc(pods, remains) {
			return true
		}
		changed = k.CheckLocks(ctx)
		return changed != nil
	})
	if err = cmp.Or(err, changed); gone || err != nil {
		return err
	}
	return fmt.Errorf("the pod %s did not stop: if its machine is lost, make sure that it stays off, and delete its Node",
		pods[slices.IndexFunc(pods, remains)])
}

// awaitObjects lists the pods and PersistentVolumeClaims until condition returns true or the recovery's wait limit
// passes, and reports whether condition was met. It retries a listing that fails.
func (k *Recovery) awaitObjects(ctx context.Context, condition func() bool) (bool, error) {
	for end := time.Now().Add(k.facts.Wait); ; {
		err := k.list(ctx)
		if holds := err == nil && condition(); holds || time.Now().After(end) {
			return holds, err
		}
		if err := nodeapi.Sleep(ctx, time.Second); err != nil {
			return false, err
		}
	}
}
