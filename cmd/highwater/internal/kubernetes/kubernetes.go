// Package kubernetes recovers the nodes of a StatefulSet, for highwater recover-kubernetes. It implements
// [lostquorum.Site], and package lostquorum has the rules. Its tests are in package apply, whose simulation has the
// model of a cluster.
package kubernetes

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/kubectl"
	"github.com/highwater/highwater/cmd/highwater/internal/lostquorum"
	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
)

const manual = "docs/operate/kubernetes-recovery.md"

// cleanupTimeout bounds what a run still does after it has failed or was interrupted.
const cleanupTimeout = 15 * time.Second

// Namespace is the operations on Kubernetes that a recovery needs. [kubectl.Client] implements and documents them.
type Namespace interface {
	StatefulSet(context.Context) (kubectl.StatefulSet, error)
	Update(context.Context, kubectl.StatefulSet, kubectl.Change) (kubectl.StatefulSet, error)
	Disown(context.Context) error
	Replaced(context.Context) ([]string, error)
	SetReplaced(context.Context, kubectl.StatefulSet, []string) error

	List(context.Context) (kubectl.Objects, error)
	CreateClaim(_ context.Context, _ kubectl.StatefulSet, name string) error
	CreateWorker(context.Context, kubectl.StatefulSet, kubectl.Worker) error
	DeletePods(_ context.Context, names ...string) error
	Exec(_ context.Context, pod string, limit time.Duration, input []byte, args ...string) ([]byte, error)
	ReadFile(_ context.Context, pod string, limit time.Duration, path string) ([]byte, error)
}

// Request is the flags of highwater recover-kubernetes. Recovery.FromBackup is either a local file, or CLAIM/FILE for a
// file in a PersistentVolumeClaim.
type Request struct {
	Name, Namespace string
	Recovery        *lostquorum.Request
	Wait            time.Duration // the time limit of each step
	// RescueDir is the local directory for backups of running nodes that have lost their files. If it is empty, a
	// default directory is used only if Terminal is set.
	RescueDir string
	Terminal  bool
}

// Pod is what the recovery has found in a node's pod and volume.
type Pod struct{ Name, Machine, State string }

// Recovery is a planned recovery of a StatefulSet, and a [lostquorum.Site].
type Recovery struct {
	Pods     []Pod
	Lines    []lostquorum.Step // the plan's steps, as they are printed
	Warnings []string

	request  Request
	runID    string // a random ID of this run
	api      Namespace
	cluster  *nodeapi.Cluster
	close    func() // closes the connections to the nodes' API
	progress func(string)
	facts    lostquorum.Facts
	plan     *lostquorum.Plan

	set      kubectl.StatefulSet // the StatefulSet, as this run last read or wrote it
	replicas int                 // the number of replicas that the StatefulSet is to have
	record   record
	found    kubectl.Objects      // the pods and PersistentVolumeClaims, as this run last listed them
	reports  map[string]podReport // by node ID
	workers  []kubectl.Worker     // the pods that this run has created to mount volumes, the oldest first
	created  int                  // how many pods this run has created to mount volumes, including deleted pods
	// mountedOn maps the name of a PersistentVolumeClaim to the machine on which a pod of this run last mounted it.
	mountedOn map[string]string
}

// Prepare inspects the StatefulSet, and plans its recovery. It creates pods to read volumes, but stops no node. It and
// [Recovery.Execute] report what they are doing to progress.
func Prepare(ctx context.Context, request Request, progress func(string)) (*Recovery, error) {
	client := kubectl.Client{Name: request.Name, Namespace: request.Namespace}
	nodes := newPodAPI(client)
	return PrepareWith(ctx, request, client, nodes, nodes.close, progress)
}

// PrepareWith is like [Prepare], but reaches Kubernetes through api and the nodes through nodes, so that tests can
// simulate both.
func PrepareWith(
	ctx context.Context, request Request, api Namespace, nodes nodeapi.API, closeNodes func(), progress func(string),
) (*Recovery, error) {
	k := &Recovery{
		request: request, runID: strings.ToLower(rand.Text()[:16]), api: api, cluster: &nodeapi.Cluster{API: nodes}, close: closeNodes,
		progress: progress, mountedOn: map[string]string{},
	}
	k.facts = lostquorum.Facts{Request: request.Recovery, Wait: request.Wait, Now: time.Now(), Lineage: &k.record.Lineage, Words: lostquorum.Words{
		NeedsNone: "see Replace a lost volume in " + manual + ". That page also says how to finish a recovery by hand, " +
			"and how to rebuild into a release that was installed by mistake",
		StopOther:  "delete the pods of the other, and their claims",
		NeedsLevel: "which the image does not support: upgrade the release",
		NameCluster: "If this one is to take its place, add that ID to the ConfigMap " + request.Name + "-replaces: " +
			"see Name the old cluster in " + manual,
		GiveUpMemory: "delete its pod",
	}}
	if err := k.prepare(ctx); err != nil {
		k.Close()
		return nil, k.withState(ctx, err)
	}
	return k, nil
}

func (k *Recovery) prepare(ctx context.Context) (err error) {
	f := &k.facts
	if f.GuardMarks, err = f.Marks(ctx, nil); err != nil {
		return err
	}
	for _, part := range []func(context.Context) error{k.readStatefulSet, k.listNodes, k.readSource, k.observeSettled, k.InspectData} {
		if err := cmp.Or(part(ctx), ctx.Err()); err != nil {
			return err
		}
	}
	k.adoptEarlyStart()
	k.findRescued()
	if refused := k.decide(); refused != nil {
		return lostquorum.Refusal(refused)
	}
	k.describe()
	return nil
}

func (k *Recovery) describe() {
	f := &k.facts
	var stop []lostquorum.Step
	if k.mustRestart() {
		stop = append(stop, lostquorum.Step{Action: "stop", Text: "restart the pods of the paused cluster, which were started too early"})
	}
	for _, n := range f.Nodes {
		k.Pods = append(k.Pods, Pod{n.ID, k.found.Pods[n.ID].Machine, n.State()})
		if n.Runs && slices.Contains(k.plan.Cleared, n.ID) {
			stop = append(stop, lostquorum.Step{Action: "stop", Node: n.ID, Text: "stop the pod " + n.ID})
		}
	}
	k.Lines, k.Warnings = f.Lines(k.plan, stop, nil), f.Warnings()
	if len(k.set.OwnReplaced) > 0 {
		k.Warnings = append(k.Warnings, "the value of "+setup.ReplacesSetting+" moves to the ConfigMap "+k.request.Name+"-replaces, "+
			"so remove it from your values or manifest before the next upgrade")
	}
}

// pods returns the nodes that the StatefulSet is to run. It omits former nodes of which only a PersistentVolumeClaim is
// left after a scale-down.
func (k *Recovery) pods() []*lostquorum.Node { return k.facts.Nodes[:k.replicas] }

// Execute carries out the plan. If it fails before it has changed any data, it starts the old pods again. Even with an
// error, it returns the sequences that it has left frozen.
func (k *Recovery) Execute(ctx context.Context) (frozen []string, _ error) {
	run := lostquorum.Run{ID: k.runID, Site: k, Cluster: k.cluster, Plan: k.plan, Progress: k.progress}
	err := run.Execute(ctx)
	if err != nil && k.set.Replicas == 0 && k.record.Lineage.Recovery.IsHarmless() {
		if k.facts.Rescued == nil {
			k.record.Lineage.Recovery = lostquorum.Record{}
		}
		if k.scale(context.WithoutCancel(ctx), k.replicas) == nil {
			k.progress("no data was changed, so the pods were started again")
		}
	}
	return run.Frozen, k.withState(ctx, err)
}

// withState returns err unchanged. If the failed run has left the pods stopped, it also tells the user how to start
// them.
func (k *Recovery) withState(ctx context.Context, err error) error {
	if err == nil || k.replicas == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if now, failure := k.api.StatefulSet(ctx); failure == nil && now.Replicas == 0 {
		text := "the pods stay stopped until this command is run again"
		if stored, failure := readRecord(now.Annotations); failure == nil && stored.Lineage.Recovery.IsHarmless() {
			text += fmt.Sprintf("; no data was changed, so you can instead start them with: kubectl scale statefulset %s --namespace %s --replicas %d",
				k.request.Name, k.request.Namespace, k.replicas)
		}
		k.progress(text)
	}
	return err
}

// Close deletes the temporary pods that this run has created to mount volumes. It waits a moment until they are gone,
// so that a resource quota has room for the next run's pods.
func (k *Recovery) Close() {
	k.close()
	names := workerNames(k.workers)
	if names == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	if err := k.api.DeletePods(ctx, names...); err != nil {
		k.progress(fmt.Sprintf("warning: delete the pods %s: %v", strings.Join(names, ", "), err))
		return
	}
	_, _ = k.awaitObjects(ctx, func() bool {
		return !slices.ContainsFunc(names, func(name string) bool { return k.found.Pods[name].Worker })
	})
}
